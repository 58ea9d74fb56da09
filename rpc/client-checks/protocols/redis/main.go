// Command redis reads from a node with clients of the Redis protocol, changes the data, and breaks
// connections. It prints a line for each check and client.
//
// The arguments are a folder for files, the port of a Redis, and free ports for the node: rpc,
// admin, and the Redis protocol.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9/logging"
)

// check is one test of a client.
type check struct {
	name string
	// near means that the check is for near caches.
	near bool
	// before runs once before the clients are checked.
	before func(*node) error
	run    func(*node, *client) error
}

func checks() []check {
	return []check{
		{name: "connect", run: func(n *node, c *client) (err error) {
			c.do, err = c.connect(n.resp, n.token, n.authority)
			if err == nil {
				_, err = c.do("ping")
			}
			return err
		}},
		{name: "get", run: current},
		{name: "mget", run: func(n *node, c *client) error {
			return want(c, "mget "+key+" 123:credit-config:none", []any{n.value(), nil})
		}},
		{name: "missing key", run: func(_ *node, c *client) error {
			return want(c, "get 123:credit-config:none", nil)
		}},
		{name: "wrong password", run: refused},
		{name: "change in 50 ms", run: quick},
		{name: "reconnect", before: (*node).restart, run: eventuallyCurrent},
		{name: "near cache: hit", near: true, run: hit},
		{name: "event", near: true, run: func(n *node, c *client) error {
			return errors.Join(hit(n, c), n.change(), eventuallyCurrent(n, c))
		}},
		{name: "doubt", near: true, before: (*node).loseEvent, run: eventuallyCurrent},
		{name: "lost connection", near: true, before: (*node).restart, run: eventuallyCurrent},
	}
}

// want compares a reply, whose JSON may have spaces.
func want(c *client, command string, want any) error {
	got, err := c.do(command)
	if err != nil {
		return err
	}
	var reply any
	_ = json.Unmarshal([]byte(got), &reply)
	if g, w := fmt.Sprintf("%q", reply), fmt.Sprintf("%q", want); g != w {
		return fmt.Errorf("%s is %s, want %s", command, g, w)
	}
	return nil
}

func current(n *node, c *client) error { return want(c, "get "+key, n.value()) }

func eventuallyCurrent(n *node, c *client) error {
	return eventually(func() error { return current(n, c) })
}

func refused(n *node, c *client) error {
	do, err := c.connect(n.resp, "wrong", n.authority)
	if err == nil {
		_, err = do("get " + key)
	}
	if err == nil || !strings.Contains(err.Error(), "WRONGPASS") {
		return fmt.Errorf("got %v, want WRONGPASS", err)
	}
	return nil
}

// quick changes the item until the client gets the new value quickly. A busy machine needs several
// tries.
func quick(n *node, c *client) error {
	const limit, tries = 50 * time.Millisecond, 50
	fastest := time.Hour
	for range tries {
		start := time.Now()
		if err := errors.Join(n.change(), eventuallyCurrent(n, c)); err != nil {
			return err
		}
		if fastest = min(fastest, time.Since(start)); fastest <= limit {
			return nil
		}
	}
	return fmt.Errorf("the fastest of %d changes took %v", tries, fastest)
}

// hit reads until the node no longer notices.
func hit(n *node, c *client) error {
	return eventually(func() error {
		before, err := n.reads()
		if err != nil {
			return err
		}
		for range 10 {
			if err := current(n, c); err != nil {
				return err
			}
		}
		after, err := n.reads()
		if err == nil && after != before {
			err = fmt.Errorf("%d of 10 reads reached the node", after-before)
		}
		return err
	})
}

func main() {
	log.SetFlags(0)
	logging.Disable()
	n, err := newNode(os.Args[1], os.Args[2], os.Args[3], os.Args[4], os.Args[5])
	if err != nil {
		log.Fatal(err)
	}
	all := clients()
	for _, check := range checks() {
		if check.before != nil {
			if err := before(n, all, &check); err != nil {
				log.Fatalf("%s: %v", check.name, err)
			}
		}
		for _, c := range all {
			check.report(n, c)
		}
	}
}

// before fills the near caches if the check is for them, and then changes the node.
func before(n *node, all []*client, check *check) error {
	for _, c := range all {
		if check.near && c.near {
			if err := hit(n, c); err != nil {
				return fmt.Errorf("%s: %w", c.name, err)
			}
		}
	}
	return check.before(n)
}

// report runs the check for a client, and prints the result.
func (check *check) report(n *node, c *client) {
	if check.near && !c.near {
		return
	}
	if err := check.run(n, c); err != nil {
		fmt.Printf("FAILED  %s: %s: %s\n", c.name, check.name, strings.ReplaceAll(err.Error(), "\n", " "))
		return
	}
	fmt.Printf("ok      %s: %s\n", c.name, check.name)
}
