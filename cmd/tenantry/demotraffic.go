package main

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/load"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/samplewrapper"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client"
)

const (
	fewReads       = 20  // per second, so that the console shows something
	trafficReads   = 200 // per second, with --traffic
	reportInterval = 5 * time.Second
)

// traffic reads and changes the sample data.
type traffic struct {
	nodes   []demoNode
	origin  *http.Client
	tenants []string
	changes atomic.Int64 // since the last report
}

// demoNode receives requests while it is ready, as behind a load balancer.
type demoNode struct {
	client *client.Client
	ready  func() (ready bool, reasons, degraded []string)
}

// runTraffic runs until ctx ends.
func (d *demo) runTraffic(ctx context.Context, out io.Writer) error {
	t := &traffic{origin: &http.Client{Timeout: 2 * time.Second}, tenants: []string{"123"}}
	defer t.origin.CloseIdleConnections()
	for _, n := range d.nodes {
		c, err := client.New(client.Config{Nodes: []string{"http://" + n.RPC()}})
		if err != nil {
			return err
		}
		defer c.Close()
		t.nodes = append(t.nodes, demoNode{c, n.Readiness})
	}
	for i := range d.tenants {
		t.tenants = append(t.tenants, samplewrapper.TenantName(i+1))
	}
	reads := &load.Traffic[string]{Rate: fewReads, Keys: t.tenants, Read: t.read}
	var running sync.WaitGroup
	if d.traffic {
		reads.Rate = trafficReads
		running.Go(func() { load.Every(ctx, reportInterval, func() { t.report(out, reads.Take()) }) })
	}
	running.Go(func() { reads.Run(ctx) })
	load.Every(ctx, time.Second, func() { t.change(ctx, d.wrapper.Addr().String()) })
	running.Wait()
	return nil
}

func (t *traffic) read(ctx context.Context, tenant string) (*tenantryv1.Freshness, error) {
	if rand.IntN(2) == 0 {
		d, err := t.pickNode().Authorize(ctx, tenant, "crm.leads.create", randomUser())
		return d.Freshness, err
	}
	var options []client.Option
	if rand.IntN(100) == 0 { // a few applications ask the origin
		options = append(options, client.MaxAge(0))
	}
	entry, err := t.pickNode().Get(ctx, tenant, "credit-config", "crm.leads.create", options...)
	if err != nil {
		return nil, err
	}
	return entry.Freshness, nil
}

func randomUser() string { return "user-" + strconv.Itoa(1+rand.IntN(20)) }

// pickNode returns a random ready node, or any node if none is ready.
func (t *traffic) pickNode() *client.Client {
	first := rand.IntN(len(t.nodes))
	for i := range t.nodes {
		n := t.nodes[(first+i)%len(t.nodes)]
		if ready, _, _ := n.ready(); ready {
			return n.client
		}
	}
	return t.nodes[first].client
}

// change changes a cost at the origin, and lets a user spend credits or buy new ones. The first
// tenant, 123, belongs to the user of the demo.
func (t *traffic) change(ctx context.Context, origin string) {
	if len(t.tenants) < 2 {
		return
	}
	tenant := t.tenants[1+rand.IntN(len(t.tenants)-1)]
	cost := strconv.Itoa(1 + rand.IntN(9))
	if _, err := changeCost(ctx, t.origin, origin, tenant, cost, ""); err == nil {
		t.changes.Add(1)
	}
	user := tenant + "/users/" + randomUser()
	status, _ := changeSample(ctx, t.origin, http.MethodPost, origin, user+"/spend",
		`{"operation":"crm.leads.create"}`)
	if status == http.StatusPaymentRequired {
		status, _ = changeSample(ctx, t.origin, http.MethodPut, origin, user+"/credits",
			`{"availableCredits":100}`)
	}
	if status == http.StatusOK {
		t.changes.Add(1)
	}
}

func (t *traffic) report(out io.Writer, c load.Counts) {
	percent := func(n int) float64 { return 100 * float64(n) / float64(max(c.Reads, 1)) }
	fmt.Fprintf(out, "%s  %d reads, %.1f %% fresh, %.1f %% from memory, %d failed; %d changes\n",
		time.Now().Format(time.TimeOnly), c.Reads, percent(c.Fresh), percent(c.FromMemory), c.Failed,
		t.changes.Swap(0))
}
