// Command cost is an application of BenchmarkCost and BenchmarkRoleChanges in cmd/tenantry/measure.
// app.ts is the same application for Node.js, with the sides and writes that its cases need.
//
// Its argument is a [setup] in JSON. Its input and output are lines of JSON. A batch has three
// steps, so that the benchmark does not measure the JSON:
//
//  1. It reads a [batch], and prints a line.
//  2. It reads a line, and serves each request at its time.
//  3. It reads a line, and prints a [report].
//
// Times are microseconds, and count from step 2.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"sync"
	"time"
)

type setup struct {
	Side       string // writes, query, redis, library, authorize, resp, or http
	Postgres   string // URL
	Redis      string // host:port of Redis, or of a node
	Nodes      []string
	NearBytes  int64 // 0: the default
	Statements map[string]string
}

type batch struct {
	Callers  int // the most requests at a time
	Requests []request
}

type request struct {
	At                      int64
	Tenant, Operation, User string // without an operation, the request only writes
	Write                   string // after the decision: debit, seen, visit, or empty
}

type report struct {
	Answers []answer
	Local   uint64 // decisions of the library that waited for no request
}

type answer struct {
	Allowed     bool
	IsLocal     bool // only the side authorize tells it
	Error       string
	Began, Took int64 // of the decision
}

func main() {
	if err := run(context.Background(), os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, argument string) error {
	var s setup
	if err := json.Unmarshal([]byte(argument), &s); err != nil {
		return err
	}
	a, err := connect(ctx, s)
	if err != nil {
		return err
	}
	in := json.NewDecoder(os.Stdin)
	for in.More() {
		var b batch
		if err := in.Decode(&b); err != nil {
			return err
		}
		fmt.Println(`"ready"`)
		if err := in.Decode(new(string)); err != nil {
			return err
		}
		r := a.play(ctx, b)
		if err := in.Decode(new(string)); err != nil {
			return err
		}
		if err := json.NewEncoder(os.Stdout).Encode(r); err != nil {
			return err
		}
	}
	return nil
}

func (a *application) play(ctx context.Context, b batch) report {
	start := time.Now()
	before := a.localDecisions()
	answers := make([]answer, len(b.Requests))
	due := make(chan int)
	var callers sync.WaitGroup
	for range b.Callers {
		callers.Go(func() {
			for i := range due {
				answers[i] = a.serve(ctx, b.Requests[i], start)
			}
		})
	}
	for i, r := range b.Requests {
		if wait := time.Duration(r.At)*time.Microsecond - time.Since(start); wait > 0 {
			<-time.After(wait)
		}
		due <- i
	}
	close(due)
	callers.Wait()
	return report{Answers: answers, Local: a.localDecisions() - before}
}

func (a *application) serve(ctx context.Context, r request, start time.Time) answer {
	result := answer{Began: time.Since(start).Microseconds()}
	var err error
	if a.Side == "authorize" {
		result.Allowed, result.IsLocal, err = a.authorize(ctx, r)
	} else {
		result.Allowed, err = a.decide(ctx, r)
	}
	result.Took = time.Since(start).Microseconds() - result.Began
	if err == nil {
		err = a.write(ctx, r)
	}
	if err != nil {
		result.Error = err.Error()
	}
	return result
}
