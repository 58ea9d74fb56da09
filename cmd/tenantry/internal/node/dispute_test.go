package node_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// lateStack is a node with the preset crm, whose origin shows only what a test tells it to.
type lateStack struct {
	*stack

	library *client.Client // with a near cache
	docs    sync.Map       // by the path below the tenant
}

func newLateStack(t *testing.T) *lateStack {
	redis := redistest.Start(t)
	s := &lateStack{stack: newStack(t, redis, patient, node.WithoutAudits, func(c *config.Config) {
		c.Origin.MaxLag, c.Origin.Timeout = time.Minute, time.Second
	})}
	s.docs.Store("user-status/u", `{"userId":"u","status":"active","roles":["a","b"],"version":5}`)
	s.docs.Store("roles/a", `{"roleId":"a","permissions":["read"],"version":5}`)
	s.docs.Store("credit-configs/read", `{"operationCode":"read","creditCost":10}`)
	s.docs.Store("users/u/credits", `{"userId":"u","availableCredits":100,"version":5}`)
	s.origin.replace(func(w http.ResponseWriter, r *http.Request) {
		path := strings.TrimPrefix(r.URL.Path, "/api/tenants/late/")
		var docs []string
		for name, doc := range s.docs.Range {
			if name == path || strings.HasPrefix(name.(string), path+"/") {
				docs = append(docs, doc.(string))
			}
		}
		w.Header().Set("Content-Type", "application/json")
		switch {
		case !strings.Contains(path, "/"):
			fmt.Fprintf(w, "[%s]", strings.Join(docs, ","))
		case len(docs) == 0:
			w.WriteHeader(http.StatusNotFound)
			io.WriteString(w, "{}")
		default:
			io.WriteString(w, docs[0])
		}
	})
	// A balance that is read before the subscription gives no copy until the bound has passed.
	s.activate("late")
	var err error
	s.library, err = client.New(client.Config{
		Nodes: []string{"http://" + s.node.RPC()}, NearCache: client.NearCache{Tenants: []string{"*"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.library.Close)
	s.until("the library decides by itself", func() bool {
		a, err := s.library.Authorize(t.Context(), "late", "read", "u")
		return err == nil && a.Allowed && a.Freshness.GetSource() == tenantryv1.Freshness_NEAR
	})
	return s
}

// untilDecided waits for a verdict such as "no PROVISIONAL 100", with the available credits.
func (s *lateStack) untilDecided(operation, want string) {
	s.Helper()
	s.until(want, func() bool {
		a, err := s.library.Authorize(s.Context(), "late", operation, "u")
		verdict := map[bool]string{true: "yes", false: "no"}[a.Allowed]
		return err == nil && fmt.Sprint(verdict, " ", a.Freshness.GetState(), " ", a.Available) == want
	})
}

func TestBalancesBehindALateReplica(t *testing.T) {
	t.Parallel()
	s := newLateStack(t)
	const debit = `{"version":%d,"data":{"userId":"u","availableCredits":%d}}`
	s.publishEvent("crm:late:credit-balances", fmt.Sprintf(debit, 6, 90))
	s.untilDecided("read", "yes PROVISIONAL 90")
	s.publishEvent("crm:late:credit-balances", fmt.Sprintf(debit, 7, 0))
	s.untilDecided("read", "no PROVISIONAL 0")
	s.docs.Store("users/u/credits", `{"userId":"u","availableCredits":0,"version":7}`)
	s.untilDecided("read", "no FRESH 0")
}

func TestRolledBackGrantEndsInTheLibrary(t *testing.T) {
	t.Parallel()
	s := newLateStack(t)
	s.docs.Store("credit-configs/write", `{"operationCode":"write","creditCost":1}`)
	s.publishEvent("crm:late:credit-configs", `{"data":{"operationCode":"write"}}`)
	s.publishEvent("crm:late:roles", `{"version":6,"data":{"roleId":"a","permissions":["*"]}}`)
	s.untilDecided("write", "no PROVISIONAL 100")
	s.untilDecided("read", "yes PROVISIONAL 100")
}

func TestDeletedMembershipLeavesTheUser(t *testing.T) {
	t.Parallel()
	s := newLateStack(t)
	s.docs.Store("user-status/u", `{"userId":"u","status":"active","roles":["a"],"version":6}`)
	s.publishEvent("crm:late:users", `{"eventType":"member.role.deleted","version":6,`+
		`"data":{"userId":"u","status":"active","roles":["a"]}}`)
	s.until("the user has one role", func() bool {
		if a, err := s.library.Authorize(t.Context(), "late", "read", "u"); err == nil && !a.Allowed {
			t.Fatalf("got %+v", a)
		}
		e, err := s.library.Get(t.Context(), "late", "user-status", "u")
		return err == nil && e.Freshness.GetVersion() == 6 &&
			e.Freshness.GetState() == tenantryv1.Freshness_FRESH
	})
}
