package node_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// TestOperatorsSeeAnOverloadedOrigin lets many cold tenants wait for the only slot of an origin
// that does not answer.
func TestOperatorsSeeAnOverloadedOrigin(t *testing.T) {
	t.Parallel()
	answer := make(chan struct{})
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-answer:
			_, _ = w.Write([]byte("[]"))
		case <-r.Context().Done():
		}
	}))
	t.Cleanup(origin.Close)
	s := newStack(t, redistest.Start(t), patient, func(cfg *config.Config) {
		cfg.Origin.URL, cfg.Origin.Concurrency = config.URL(origin.URL), 1
	})
	s.until("the node is ready", s.ready)
	var readers sync.WaitGroup
	defer readers.Wait()
	defer close(answer)
	read := func(i int) {
		path := fmt.Sprintf("/v1/tenants/t%d/entries/user/u%d", i%20, i)
		readers.Go(func() { s.get(path, "") })
	}

	var page struct {
		Ready    bool
		Degraded []string
		Load     struct{ OriginLimit, OriginInFlight, OriginWaiting, RecoveryLists int }
	}
	reads := 0
	s.until("the origin is overloaded", func() bool {
		for range 10 {
			read(reads)
			reads++
		}
		body := s.getURL("http://"+s.node.Admin()+"/readyz", "").body
		if err := json.Unmarshal([]byte(body), &page); err != nil {
			t.Fatal(err)
		}
		// The overload shows only for some seconds after the last refused read.
		return page.Load.OriginWaiting > 0 && s.metric("tenantry_origin_overloaded") == "1" &&
			slices.ContainsFunc(page.Degraded,
				func(text string) bool { return strings.HasPrefix(text, "the origin is overloaded") })
	})
	if l := page.Load; !page.Ready || l.OriginLimit != 1 || l.OriginInFlight != 1 ||
		l.RecoveryLists == 0 {
		t.Errorf("/readyz has %+v", page)
	}
	if s.metric("tenantry_recovery_lists") == "0" {
		t.Error("tenantry_recovery_lists is 0")
	}
	all, err := newClient(t, "http://"+s.node.RPC()).Members(t.Context())
	if err != nil || all.GetMembers()[0].GetLoad().GetOriginLimit() != 1 {
		t.Errorf("the members are %v: %v", all, err)
	}
}
