package node_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// An event says that a balance has changed. Plain reads get the old one while the origin is down
// or slow, but a decision never does. All of them go through another node.
func TestSpentCreditsNeverPass(t *testing.T) {
	s := newTracedPair(t, redistest.Start(t), config.Default().Telemetry)
	c, ctx := newClient(t, "http://"+s.node.RPC()), t.Context()
	var credits atomic.Int64 // negative: the origin fails
	credits.Store(100)
	sample := s.origin.handler
	s.origin.replace(func(w http.ResponseWriter, r *http.Request) {
		switch n := credits.Load(); {
		case !strings.HasSuffix(r.URL.Path, "/credits"):
			sample.ServeHTTP(w, r)
		case n < 0:
			w.WriteHeader(http.StatusServiceUnavailable)
		default:
			<-time.After(250 * time.Millisecond) // sleep: the latency of a real origin
			fmt.Fprintf(w, `{"userId":"user-1","availableCredits":%d}`, n)
		}
	})
	tenant := s.foreignTenant(c)
	var got client.Credits
	check := func() (err error) {
		got, err = c.CheckCredits(ctx, tenant, "crm.leads.create", "user-1")
		return err
	}
	s.until("the balance is in memory", func() bool {
		return check() == nil && got.CanAfford && got.Freshness.GetSource() == tenantryv1.Freshness_MEMORY
	})
	credits.Store(-1)
	for m, err := range c.Watch(ctx, tenant, client.Kinds("credit-balance")) {
		if err != nil {
			t.Fatal(err)
		}
		if m.GetChange() != nil {
			break
		}
		s.publishEvent("crm:"+tenant+":credit-balances", `{"data":{"userId":"user-1"}}`)
	}
	if check() == nil {
		t.Errorf("while the origin is down: got %+v", got)
	}
	credits.Store(0)
	s.until("the origin answers", func() bool { return check() == nil })
	if got.CanAfford || got.Available != "0" {
		t.Errorf("while the origin is slow: got %+v", got)
	}
}
