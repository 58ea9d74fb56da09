package rpc_test

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/rpc/rpctest"
)

// seedStale makes ann's decisions STALE and 8 s old. She may create leads, but not "vast".
func seedStale(n *rpctest.Node) {
	seedAuthorize(n)
	for operation, value := range map[string]string{
		"crm.leads.create": `{"cost":1}`, "vast": `{"cost":1e400}`,
	} {
		n.Set("t", "credit-config", operation,
			cache.Answer{Value: []byte(value), State: cache.Stale, Age: 8 * time.Second})
	}
}

func TestStaleYesNeedsAField(t *testing.T) {
	bubble(t, 3, func(t *testing.T, ms *members) {
		for _, m := range ms.all {
			seedStale(m.node)
		}
		for i, m := range ms.all { // the first is no owner
			for _, c := range []struct {
				operation, accepts, want string
			}{
				{"crm.leads.create", "", "stale"},
				{"crm.leads.create", "0s", "stale"},
				{"crm.leads.create", "7s", "stale"},
				{"crm.leads.create", "9s", "yes"},
				{"crm.leads.create", "-1s", "invalid_argument"},
				{"vast", "", "no"},
			} {
				for way, got := range m.decideEachWay(t, c.operation, c.accepts) {
					if got != c.want {
						t.Errorf("node %d, %s, %+v: got %s", i, way, c, got)
					}
				}
			}
		}
	})
}

// decideEachWay returns "yes", "no", or the reason of an error for each method and route.
func (m *member) decideEachWay(t *testing.T, operation, accepts string) map[string]string {
	t.Helper()
	var age *durationpb.Duration
	query := "?userId=ann&accept=json"
	if d, err := time.ParseDuration(accepts); err == nil {
		age = durationpb.New(d)
		query += "&acceptStale=" + accepts
	}
	describe := func(isYes bool, err error) string {
		if err != nil {
			return client.Reason(err)
		}
		return map[bool]string{true: "yes", false: "no"}[isYes]
	}
	got := make(map[string]string)
	one, err := m.entitlement().Authorize(t.Context(), &tenantryv1.AuthorizeRequest{
		Tenant: "t", Operation: operation, UserId: "ann", AcceptStale: age,
	})
	got["Authorize"] = describe(one.GetAllowed(), err)
	credits, err := m.entitlement().CheckCredits(t.Context(), &tenantryv1.CheckCreditsRequest{
		Tenant: "t", Operation: operation, UserId: "ann", AcceptStale: age,
	})
	got["CheckCredits"] = describe(credits.GetCanAfford(), err)
	many, err := tenantryv1connect.NewDecisionServiceClient(m.http, m.url).AuthorizeMany(t.Context(),
		&tenantryv1.AuthorizeManyRequest{
			Tenant: "t", Operations: []string{"vast", operation}, UserId: "ann", AcceptStale: age,
		})
	got["AuthorizeMany"] = describe(err == nil && many.GetResults()[1].GetAllowed(), err)

	for _, route := range []string{"/api/authorize/", "/api/credits/check/"} {
		res, body := m.rest(t, route+operation+query, "X-Tenant-Id", "t")
		switch {
		case res.StatusCode == http.StatusOK:
			got[route] = describe(strings.Contains(body, ":true"), nil)
		case res.StatusCode == http.StatusBadRequest:
			got[route] = "invalid_argument"
		case res.StatusCode == http.StatusServiceUnavailable && strings.Contains(body, `:"stale"`):
			got[route] = "stale"
		default:
			got[route] = body
		}
	}
	return got
}

func TestStaleYesInTheBodyOfABatch(t *testing.T) {
	h := serve(t, nil)
	seedStale(h.node)
	for members, want := range map[string]int{
		``:                     http.StatusServiceUnavailable,
		`,"acceptStale":"1m"`:  http.StatusOK,
		`,"accept_stale":"1m"`: http.StatusBadRequest,
		`,"acceptStale":true`:  http.StatusBadRequest,
	} {
		body := `{"userId":"ann","operations":["crm.leads.create"]` + members + `}`
		res, got := h.sendBody(t, h1(t), http.MethodPost, "/api/authorize", body, "X-Tenant-Id", "t")
		if res.StatusCode != want {
			t.Errorf("%s: got %d %s, want %d", body, res.StatusCode, got, want)
		}
	}
	res, got := h.get(t, "/api/credits/check/vast", "X-Tenant-Id", "t")
	if res.StatusCode != http.StatusOK {
		t.Errorf("a stale price gets %d %s", res.StatusCode, got)
	}
}

// A library takes another node's grace after the error, unless that has hidden a denial.
func TestRefusedBatchTellsOfItsDenials(t *testing.T) {
	h := serve(t, nil)
	seedStale(h.node)
	decisions := tenantryv1connect.NewDecisionServiceClient(h1(t), h.url)
	for other, hasDenial := range map[string]bool{"crm.leads.create": false, "vast": true} {
		_, err := decisions.AuthorizeMany(t.Context(), &tenantryv1.AuthorizeManyRequest{
			Tenant: "t", Operations: []string{"crm.leads.create", other}, UserId: "ann",
		})
		if connect.CodeOf(err) != connect.CodeUnavailable {
			t.Fatal(err)
		}
		var knowledge *tenantryv1.Knowledge
		e, _ := errors.AsType[*connect.Error](err)
		for _, detail := range e.Details() {
			m, _ := detail.Value()
			if k, ok := m.(*tenantryv1.Knowledge); ok {
				knowledge = k
			}
		}
		if knowledge == nil || knowledge.GetOfChange() != hasDenial {
			t.Errorf("with %s: the knowledge is %v", other, knowledge)
		}
	}
}
