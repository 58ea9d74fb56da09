package main

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// annOrigin is an HTTP origin with one item: the user ann of tenant 1.
type annOrigin struct {
	url   string
	reads atomic.Int64
}

func startAnnOrigin(t *testing.T) *annOrigin {
	t.Helper()
	o := new(annOrigin)
	o.url = nodetest.StartOrigin(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		o.reads.Add(1)
		if r.URL.Path != "/1/users/ann" {
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprint(w, `{"name":"Ann"}`)
	}))
	return o
}

// fill reads the item until a node has it in memory.
func (o *annOrigin) fill(t *testing.T, n *nodetest.Process, kind string) {
	t.Helper()
	nodetest.Until(t, "the member holds the item", func() bool {
		before := o.reads.Load()
		_, err := n.Client.Get(t.Context(), "1", kind, "ann")
		return err == nil && o.reads.Load() == before
	})
}

// TestRolloutStopsAtAWrongOriginURL runs real nodes with tokens and cluster.tls.
func TestRolloutStopsAtAWrongOriginURL(t *testing.T) {
	t.Parallel()
	origin := startAnnOrigin(t)
	kinds := nodetest.WriteFile(t, "kinds.yaml", `
kinds:
  - name: user
    class: reference
    ttl: 1h
    topics: [{name: users}]
    event: {key: event.data.id}
    document: {value: doc}
    origin: {one: "/{tenant}/users/{key}"}
`)
	seed := nodetest.FreeAddress(t)
	rig := nodetest.Rig{
		Origin: origin.url, Protection: nodetest.NewProtection(t),
		Config: fmt.Sprintf("kinds: {file: %q}", kinds),
		Env:    []string{"TENANTRY_REDIS_ADDRESSES=" + redistest.Start(t).Addr()},
	}
	member := rig.Serve(t, "old", "TENANTRY_LISTEN_GOSSIP="+seed)
	member.AwaitReady()
	origin.fill(t, member, "user")
	join := func(name, url string) *nodetest.Process {
		return rig.Serve(t, name, "TENANTRY_ORIGIN_URL="+url, "TENANTRY_CLUSTER_JOIN="+seed,
			"TENANTRY_LISTEN_GOSSIP="+nodetest.FreeAddress(t))
	}

	wrong := []*nodetest.Process{
		join("path", origin.url+"/typo"),
		join("port", "http://"+nodetest.FreeAddress(t)),
		join("scheme", strings.Replace(origin.url, "http:", "https:", 1)),
	}
	for _, n := range wrong {
		n.AwaitOutput("this node cannot read kind user, but node old can")
	}
	join("right", origin.url).AwaitReady()
	for _, n := range wrong {
		if n.IsReady() {
			t.Errorf("the node with a wrong %s is ready", n.Name)
		}
	}
}

func TestNodeWithADatabaseTestsItsHTTPKindsToo(t *testing.T) {
	t.Parallel()
	origin := startAnnOrigin(t)
	f := newFleet(t, 0)
	f.edit("origin: {", fmt.Sprintf("origin: {url: %q, ", origin.url), "  overrides:\n", `  overrides:
    profile:
      class: reference
      ttl: 1h
      topics: [{name: users}]
      event: {key: event.data.id}
      document: {value: doc}
      origin: {one: "/{tenant}/users/{key}"}
`)
	member := f.start()
	member.AwaitReady()
	origin.fill(t, member.Process, "profile")

	wrong := f.start(origin.url, origin.url+"/typo")
	f.untilPageHas(wrong, "/readyz", "cannot read kind profile, but node n1 can")
	f.start().AwaitReady()
	if wrong.IsReady() {
		t.Error("the node with a wrong URL is ready")
	}
}
