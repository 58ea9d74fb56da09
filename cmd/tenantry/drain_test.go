package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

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
		tenantry("", "get", fmt.Sprintf("tenant-%04d", i+1), "credit-config", "crm.leads.create",
			"--server", server(i%3)).expect(t, 0, "cost", "")
	}
	tenantry("", "drain", "nobody", "--server", server(0)).expect(t, 1, "", "no member has this name")
	tenantry("", "drain", "--server", server(0)).expect(t, 2, "", "")
	tenantry("", "drain", "demo-2", "--server", server(0)).expect(t, 0, "demo-2 has left; it had ", "")
	tenantry("", "members", "--server", server(0)).expect(t, 0, "left", "")
	tenantry("", "members", "--server", server(1)).expect(t, 3, "", "no answer from")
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
	gone atomic.Bool
}

func (v *vanishing) Drain(context.Context,
	*tenantryv1.DrainRequest) (*tenantryv1.DrainResponse, error) {
	v.gone.Store(true)
	return &tenantryv1.DrainResponse{RemainingTenants: 5}, nil
}

func (v *vanishing) ListMembers(context.Context,
	*tenantryv1.ListMembersRequest) (*tenantryv1.ListMembersResponse, error) {
	if v.gone.Load() {
		panic(http.ErrAbortHandler)
	}
	return &tenantryv1.ListMembersResponse{Node: "node-1", Members: []*tenantryv1.Member{
		{Name: "node-2", State: tenantryv1.Member_STATE_READY},
	}}, nil
}

func TestDrainLosesItsServer(t *testing.T) {
	for _, name := range []string{"node-1", "node-2"} {
		_, handler := tenantryv1connect.NewClusterServiceHandler(&vanishing{})
		s := httptest.NewServer(handler)
		t.Cleanup(s.Close)
		tenantry("", "drain", name, "--server", s.URL).expect(t, 3, "", name+" may not have left")
	}
}
