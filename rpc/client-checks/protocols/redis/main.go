// Command redis reads from a node with clients of the Redis protocol, changes the data, and breaks
// connections. It compares the results with the table in docs/redis.md. With UPDATE=1, it writes
// the table.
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
	"regexp"
	"strings"
	"time"

	"github.com/redis/go-redis/v9/logging"
)

// check is a column of the table.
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
	header, line := "| client |", "| --- |"
	rows := make([]string, len(all))
	for _, check := range checks() {
		header, line = header+" "+check.name+" |", line+" --- |"
		if check.before != nil {
			if err := before(n, all, &check); err != nil {
				log.Fatalf("%s: %v", check.name, err)
			}
		}
		for i, c := range all {
			rows[i] += " " + check.result(n, c) + " |"
		}
	}
	table := header + "\n" + line + "\n"
	for i, c := range all {
		table += "| " + c.name + " |" + rows[i] + "\n"
	}
	if err := compare(table); err != nil {
		fmt.Println("FAILED  docs/redis.md:", err)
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

// result runs the check for a client, and returns its cell of the table.
func (check *check) result(n *node, c *client) string {
	if check.near && !c.near {
		return "–"
	}
	if err := check.run(n, c); err != nil {
		fmt.Printf("FAILED  %s: %s: %s\n", c.name, check.name, strings.ReplaceAll(err.Error(), "\n", " "))
		return "no"
	}
	fmt.Printf("ok      %s: %s\n", c.name, check.name)
	return "✓"
}

// compare compares the table in docs/redis.md, or writes it.
func compare(table string) error {
	const file = "docs/redis.md"
	page, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	old := regexp.MustCompile(`(?m)^\| client \|.*\n(\|.*\n)+`).Find(page)
	switch {
	case old == nil:
		return errors.New("there is no table of clients")
	case string(old) == table:
		return nil
	case os.Getenv("UPDATE") == "":
		return errors.New("the table is old; UPDATE=1 make clients writes it")
	}
	return os.WriteFile(file, []byte(strings.Replace(string(page), string(old), table, 1)), 0o644)
}
