package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
)

// TestDrain drains a node through another one and through itself. The tenants stay live on the
// remaining nodes.
func TestDrain(t *testing.T) {
	base := basePort(t)
	demo := start(t, "demo", "--base-port", base, "--tenants", "20", "--latency", "1ms")
	until(t, "the demo is ready",
		func() bool { return strings.Contains(demo.out.String(), "Ctrl-C ends the demo.") })
	server := func(i int) string {
		first, _ := strconv.Atoi(base)
		return "http://127.0.0.1:" + strconv.Itoa(first+10*i)
	}
	for i := range 20 {
		tenant := fmt.Sprintf("tenant-%04d", i+1)
		until(t, tenant+" is read", func() bool { // the demo waits only 2 s for its origin
			got := tenantry("", "get", tenant, "credit-config", "crm.leads.create",
				"--server", server(i%3))
			return got.status == 0 && strings.Contains(got.out, "cost")
		})
	}
	// A read does not wait for its tenant to load, and a drain waits only for the tenants that move.
	for i := range 20 {
		tenant := fmt.Sprintf("tenant-%04d", i+1)
		live := regexp.MustCompile(`(?m)^` + tenant + ` +live `)
		until(t, tenant+" is live on both owners", func() bool {
			got := tenantry("", "tenant", tenant, "--server", server(0))
			return len(live.FindAllString(got.out, -1)) == 2
		})
	}

	tenantry("", "drain", "nobody", "--server", server(0)).expect(t, 1, "", "no member has this name")
	tenantry("", "drain", "--server", server(0)).expect(t, 2, "", "")
	tenantry("", "drain", "demo-2", "--server", server(0)).expect(t, 0, "demo-2 has left; it had ", "")
	tenantry("", "members", "--server", server(0)).expect(t, 0, "left", "")
	until(t, "the node has closed its port", func() bool {
		got := tenantry("", "members", "--server", server(1))
		return got.status == 3 && strings.Contains(got.errs, "no answer from")
	})
	for i := range 20 {
		tenantry("", "tenant", fmt.Sprintf("tenant-%04d", i+1), "--server", server(0)).
			expect(t, 0, "live", "")
	}
	tenantry("", "drain", "demo-2", "--server", server(0)).expect(t, 1, "", "no member has this name")
	tenantry("", "drain", "demo-3", "--server", server(2), "-o", "json").expect(t, 0, `"demo-3"`, "")
	tenantry("", "drain", "demo-1", "--server", server(0), "--no-wait").
		expect(t, 0, "demo-1 drains", "")
}

// vanishing is a node that goes away after it has accepted a drain.
type vanishing struct {
	tenantryv1connect.UnimplementedClusterServiceHandler
	gone    chan struct{}
	tenants uint64
	inOrder bool
}

func (v *vanishing) WatchRing(_ context.Context, _ *tenantryv1.WatchRingRequest,
	stream *connect.ServerStream[tenantryv1.WatchRingResponse]) error {
	if stream.Conn().RequestHeader().Get("Authorization") != "Bearer secret" {
		return connect.NewError(connect.CodeUnauthenticated, nil)
	}
	err := stream.Send(nil)
	if <-v.gone; !v.inOrder {
		panic(http.ErrAbortHandler)
	}
	return err
}

func (v *vanishing) Drain(context.Context,
	*tenantryv1.DrainRequest) (*tenantryv1.DrainResponse, error) {
	close(v.gone)
	return &tenantryv1.DrainResponse{RemainingTenants: v.tenants}, nil
}

func (v *vanishing) ListMembers(context.Context,
	*tenantryv1.ListMembersRequest) (*tenantryv1.ListMembersResponse, error) {
	select {
	case <-v.gone:
		panic(http.ErrAbortHandler)
	default:
	}
	return &tenantryv1.ListMembersResponse{Node: "node-1", Members: []*tenantryv1.Member{
		{Name: "node-2", State: tenantryv1.Member_STATE_READY},
	}}, nil
}

func TestDrainLosesItsServer(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		node      string
		server    vanishing // node-1
		status    int
		out, errs string
	}{
		{"node-1", vanishing{tenants: 5}, 3, "", "node-1 may not have left"},
		{"node-1", vanishing{}, 3, "", "node-1 may not have left"},
		{"node-1", vanishing{tenants: 5, inOrder: true}, 0, "node-1 has left", ""},
		{"node-2", vanishing{tenants: 5}, 3, "", "node-2 may not have left"},
		{"node-2", vanishing{inOrder: true}, 3, "", "node-2 may not have left"},
	} {
		c.server.gone = make(chan struct{})
		_, handler := tenantryv1connect.NewClusterServiceHandler(&c.server)
		s := httptest.NewServer(handler)
		t.Cleanup(s.Close)
		tenantry("", "drain", c.node, "--server", s.URL, "--token", "secret", "--timeout", "1m").
			expect(t, c.status, c.out, c.errs)
	}
}
