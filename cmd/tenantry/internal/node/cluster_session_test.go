package node

import (
	"fmt"
	"net/http"
	"regexp"
	"runtime"
	"testing"
	"time"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
)

// keeper keeps a copy of each tenant's cost in a session.
type keeper struct {
	*testCluster

	stream  *connect.BidiStreamForClientSimple[tenantryv1.SessionRequest, tenantryv1.SessionResponse]
	tenants []string
	copies  map[string]string
	reads   int
}

func (c *testCluster) keepAt(n *testNode, tenants []string) *keeper {
	h2c := &http.Transport{DialContext: c.outside.dial, Protocols: new(http.Protocols)}
	h2c.Protocols.SetUnencryptedHTTP2(true)
	stream, err := tenantryv1connect.NewSessionServiceClient(&http.Client{Transport: h2c},
		"http://"+n.RPC()).Session(c.Context())
	if err != nil {
		c.Fatal(err)
	}
	c.cleanups = append(c.cleanups, func() { stream.CloseRequest(); stream.CloseResponse() })
	k := &keeper{testCluster: c, stream: stream, tenants: tenants, copies: make(map[string]string)}
	c.await(time.Minute, "all copies", k.update)
	return k
}

// update reads the missing entries, applies all events, and reports whether it has all copies.
func (k *keeper) update() bool {
	req := &tenantryv1.SessionRequest{Ping: 1}
	for i, tenant := range k.tenants {
		if k.copies[tenant] == "" {
			req.Reads = append(req.Reads, &tenantryv1.SessionRead{
				Id: uint64(i), Tenant: tenant, Item: &tenantryv1.BatchGetItem{Kind: "cost", Key: "a"},
				Keep: true,
			})
		}
	}
	k.reads += len(req.Reads)
	k.stream.Send(req)
	for open := len(req.Reads) + 1; open > 0; {
		res, err := k.stream.Receive()
		if err != nil {
			k.Fatal(err)
		}
		for _, e := range res.Events {
			switch d, r := e.GetDrop(), e.GetResult(); {
			case d == nil:
				if open--; r.GetKeepMs() > 0 {
					k.copies[k.tenants[r.Id]] = string(r.Result.Value)
				}
			case d.Kind == "user":
			case d.Replacement != nil && k.copies[d.Tenant] != "":
				k.copies[d.Tenant] = string(d.Replacement.Result.Value)
			default:
				delete(k.copies, d.Tenant)
			}
		}
	}
	return len(k.copies) == len(k.tenants)
}

// goroutinesInBubble leaves out the goroutines of tests that run in parallel.
func goroutinesInBubble(t *testing.T) int {
	stacks := make([]byte, 32<<20)
	stacks = stacks[:runtime.Stack(stacks, true)] // the caller's comes first
	bubble := regexp.MustCompile(`synctest bubble \d+\b`).Find(stacks)
	if bubble == nil {
		t.Fatal("the stacks name no bubble")
	}
	return len(regexp.MustCompile(string(bubble)+`\b`).FindAllIndex(stacks, -1))
}

// Copies follow random changes, at owners and elsewhere, while nodes come and go.
func TestSessionInCluster(t *testing.T) {
	inBubble(t, 4, func(c *testCluster) {
		var tenants []string
		for i := range 60 {
			tenants = append(tenants, fmt.Sprint("t", i))
			c.cost(c.nodes[0], tenants[i])
		}
		c.awaitSecondReads() // an event brings no replacement while one of them is due
		before := goroutinesInBubble(c.T)
		k := c.keepAt(c.nodes[0], tenants)
		time.Sleep(5 * time.Second)
		if n := goroutinesInBubble(c.T) - before; n >= len(tenants) {
			c.Errorf("%d goroutines for %d feeds", n, len(tenants))
		}
		random, changes := c.random("writer"), make(map[string]int)
		check := func(after string, wait time.Duration) {
			for range 40 {
				tenant := tenants[random.IntN(len(tenants))]
				c.change(tenant)
				changes[tenant]++
			}
			time.Sleep(wait)
			k.update()
			for tenant, got := range k.copies {
				if want := 1 + changes[tenant]; got != fmt.Sprint(want) {
					c.Errorf("after %s, %s has %s, want %d", after, tenant, got, want)
				}
			}
			c.await(time.Minute, "all copies after "+after, k.update)
		}
		k.reads = 0
		if check("the start", 50*time.Millisecond); k.reads > 0 {
			c.Errorf("%d reads in spite of replacements", k.reads)
		}
		c.start(5)
		check("a join", defaults.Coherence.Bound)
		c.crash(c.nodes[1])
		check("a crash", defaults.Coherence.Bound)
		c.network.Stall(c.nodes[2].RPC())
		check("a freeze", defaults.Coherence.Bound)
		c.network.Resume(c.nodes[2].RPC())
		c.bus.refuse(c.nodes[0])
		time.AfterFunc(time.Second, func() { c.bus.admit(c.nodes[0]) })
		check("lost events", defaults.Coherence.Bound)
	})
}

// Nobody reads at the node, but the auditor still finds a change without an event.
func TestSessionCountsAsRead(t *testing.T) {
	inBubble(t, 3, func(c *testCluster) {
		tenants := []string{c.ownedBy(c.nodes[0], c.nodes[1]), c.ownedBy(c.nodes[1], c.nodes[2])}
		k := c.keepAt(c.nodes[0], tenants)
		for range 3 { // the reads have had their samples
			time.Sleep(20 * time.Second)
			k.update()
		}
		for _, tenant := range tenants {
			c.origin.change(tenant)
		}
		c.await(time.Minute, "healed copies", func() bool {
			time.Sleep(time.Second)
			return k.update() && k.copies[tenants[0]]+k.copies[tenants[1]] == "22"
		})
	})
}
