// Command fleet is an application of BenchmarkFleet in cmd/tenantry/measure.
//
// Its arguments are the URL of a node and a way to decide: "copies", "remote", or "nothing". Each
// line of its input has questions in JSON. It asks each at its time, and prints a line with the
// answers. Times are microseconds, and count from 1970.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/tenantry/tenantry/rpc/client"
)

type question struct {
	At                      int64
	Tenant, Operation, User string
}

type report struct {
	Allowed     []*bool // nil: no answer
	Began, Took []int64
	Local       uint64 // decisions that waited for no request
}

func main() {
	if err := run(os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(url, way string) error {
	config := client.Config{Nodes: []string{url}, Route: way != "nothing", Timeout: time.Minute}
	if way == "copies" {
		config.NearCache.Tenants = []string{"*"}
	}
	c, err := client.New(config)
	if err != nil {
		return err
	}
	defer c.Close()
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	var questions []question
	for in.Decode(&questions) == nil {
		if err := out.Encode(ask(c, way, questions)); err != nil {
			return err
		}
	}
	return nil
}

func ask(c *client.Client, way string, questions []question) report {
	n, before := len(questions), c.Stats().LocalDecisions
	r := report{Allowed: make([]*bool, n), Began: make([]int64, n), Took: make([]int64, n)}
	for i, q := range questions {
		if wait := time.Until(time.UnixMicro(q.At)); wait > 0 {
			<-time.After(wait)
		}
		began := time.Now()
		if way != "nothing" {
			allowed, err := c.Allowed(context.Background(), q.Tenant, q.Operation, q.User)
			if err == nil {
				r.Allowed[i] = &allowed
			}
		}
		r.Began[i], r.Took[i] = began.UnixMicro(), time.Since(began).Microseconds()
	}
	r.Local = c.Stats().LocalDecisions - before
	return r
}
