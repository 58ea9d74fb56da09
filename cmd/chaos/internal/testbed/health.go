package testbed

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
)

// Trouble is a sign that a running node has not recovered.
type Trouble struct {
	Node, Text string
}

// Troubles asks the running nodes. It returns nothing if all are ready, report nothing as degraded,
// have one ring, and can call each other. A node without a proof is degraded.
func (c *Cluster) Troubles(ctx context.Context) []Trouble {
	return troublesOf(ctx, &c.admin, c.Running(), c.cfg.HasRing())
}

func troublesOf(ctx context.Context, client *http.Client, running []*Node, hasRing bool) []Trouble {
	const timeout = 10 * time.Second // for the questions to one node
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	byNode := make([][]Trouble, len(running))
	var asking sync.WaitGroup
	for i, n := range running {
		asking.Go(func() { byNode[i] = n.troubles(ctx, client, running, hasRing) })
	}
	asking.Wait()
	return slices.Concat(byNode...)
}

func (n *Node) troubles(ctx context.Context, client *http.Client, running []*Node,
	hasRing bool) (all []Trouble) {
	add := func(format string, args ...any) {
		all = append(all, Trouble{n.Name, fmt.Sprintf(format, args...)})
	}
	service := tenantryv1connect.NewClusterServiceClient(client, n.URL)
	state, err := service.GetNode(ctx, &tenantryv1.GetNodeRequest{})
	if err != nil {
		add("does not answer: %v", err)
		return all
	}
	if !state.GetReady() {
		add("is not ready: %s", strings.Join(state.GetReasons(), "; "))
	}
	for _, text := range state.GetDegraded() {
		if strings.HasPrefix(text, "this node lacks CPU time") { // the machine or the load, and no fault
			continue
		}
		add("is degraded: %s", text)
	}
	if !hasRing {
		return all
	}

	res, err := service.GetRing(ctx, &tenantryv1.GetRingRequest{})
	if err != nil {
		add("shows no ring: %v", err)
		return all
	}
	var got, want []string
	for _, m := range res.GetRing().GetMembers() {
		got = append(got, m.GetName())
	}
	for _, other := range running {
		want = append(want, other.Name)
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		add("has a ring of %v, want %v", got, want)
		return all
	}

	// The node's own probes take seconds to notice a failure. These calls take the path of reads.
	for _, name := range want {
		if _, err := service.GetNode(ctx, &tenantryv1.GetNodeRequest{Node: name}); err != nil {
			add("cannot call %s: %v", name, err)
		}
	}
	return all
}
