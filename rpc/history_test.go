package rpc_test

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/auth"
)

// withHistory gives each node one more sample than the one before, and a fault of the tenant a and
// of b.
func withHistory(name string, c *rpc.Config) {
	number := int(name[1] - '0')
	c.Process.History = func(limit int) *tenantryv1.GetHistoryResponse {
		m := &tenantryv1.GetHistoryResponse{Faults: []*tenantryv1.Fault{
			{Node: name, Tenant: "a", Text: "secret", Age: durationpb.New(time.Duration(number))},
			{Node: name, Tenant: "b", Text: "secret", Age: durationpb.New(time.Duration(10 * number))},
		}}
		for i := 0; i < number && limit >= 0; i++ {
			m.Samples = append(m.Samples, &tenantryv1.Sample{
				Requests: uint32(i + 1), Latency: []uint32{0, uint32(number)},
				EventLag: durationpb.New(time.Second),
			})
		}
		return m
	}
	c.Authenticate = func(_ context.Context, h http.Header) (*auth.Caller, error) {
		if h.Get("Authorization") != "" {
			return &auth.Caller{Name: "reader", Tenants: patterns("a"), Scope: auth.ScopeRead}, nil
		}
		return auth.Anonymous(context.Background(), nil)
	}
}

// asReader sends requests with the token of a reader.
type asReader struct{ http.RoundTripper }

func (r asReader) RoundTrip(req *http.Request) (*http.Response, error) {
	req.Header.Set("Authorization", "reader")
	return r.RoundTripper.RoundTrip(req)
}

func TestGetHistory(t *testing.T) {
	bubbleWith(t, 3, withHistory, func(t *testing.T, ms *members) {
		get := func(req *tenantryv1.GetHistoryRequest) *tenantryv1.GetHistoryResponse {
			res, err := ms.all[0].cluster().GetHistory(t.Context(), req)
			if err != nil {
				t.Fatal(err)
			}
			return res
		}
		var requests []uint32
		all := get(&tenantryv1.GetHistoryRequest{})
		for _, s := range all.GetSamples() {
			requests = append(requests, s.GetRequests())
		}
		last := all.GetSamples()[2]
		if !slices.Equal(requests, []uint32{1, 2 + 1, 3 + 2 + 1}) || last.GetLatency()[1] != 6 ||
			last.GetEventLag().AsDuration() != 3*time.Second || all.GetNodes() != 3 {
			t.Errorf("got %v", all)
		}
		if f := all.GetFaults(); len(f) != 6 || f[0].GetNode() != "n1" || f[0].GetText() != "secret" {
			t.Errorf("got %v", f)
		}
		if one := get(&tenantryv1.GetHistoryRequest{Node: "n2"}); len(one.GetSamples()) != 2 {
			t.Errorf("got %v", one)
		}

		client := &http.Client{Transport: asReader{&ms.network}}
		reader := tenantryv1connect.NewClusterServiceClient(client,
			ms.all[0].url)
		res, err := reader.GetHistory(t.Context(), &tenantryv1.GetHistoryRequest{})
		if err != nil || len(res.GetFaults()) != 3 || res.GetFaults()[0].GetText() != "" {
			t.Errorf("a reader of a sees %v, %v", res.GetFaults(), err)
		}

		ms.all[2].Kill()
		if some := get(&tenantryv1.GetHistoryRequest{}); len(some.GetSamples()) != 2 ||
			!slices.Equal(some.GetMissingNodes(), []string{"n3"}) {
			t.Errorf("got %v", some)
		}
		_, err = ms.all[0].cluster().GetNode(t.Context(), &tenantryv1.GetNodeRequest{Node: "n4"})
		wantCode(t, err, connect.CodeNotFound, "")
		other, err := ms.all[0].cluster().GetNode(t.Context(), &tenantryv1.GetNodeRequest{Node: "n2"})
		if err != nil || other.GetNode() != "n2" {
			t.Errorf("got %v, %v", other, err)
		}
	})
}

func TestListTenantsInOtherOrder(t *testing.T) {
	bubble(t, 3, func(t *testing.T, ms *members) {
		for _, row := range []struct {
			tenant, node string
			bytes        int64
		}{{"a", "n1", 5}, {"a", "n2", 6}, {"b", "n2", 9}, {"b", "n3", 1}, {"c", "n3", 7}} {
			node := ms.named(row.node).node
			node.Set(row.tenant, "role", "r", fresh(strings.Repeat("1", 1000*int(row.bytes))))
			node.Activate(row.tenant)
			time.Sleep(time.Second)
		}
		list := func(size uint32) (rows []holding) {
			res, err := ms.all[0].cluster().ListTenants(t.Context(), &tenantryv1.ListTenantsRequest{
				Order: tenantryv1.ListTenantsRequest_ORDER_BYTES, PageSize: size,
			})
			if err != nil || res.GetNextPageToken() != "" {
				t.Fatal(res, err)
			}
			for _, s := range res.GetTenants() {
				rows = append(rows, holding{s.GetTenant(), s.GetNode()})
			}
			return rows
		}
		want := []holding{{"b", "n2"}, {"b", "n3"}, {"c", "n3"}, {"a", "n1"}, {"a", "n2"}}
		for size := 1; size <= len(want); size++ {
			if got := list(uint32(size)); size > 1 && !slices.Equal(got, want[:size]) {
				t.Errorf("%d rows: %v", size, got)
			}
		}
		ms.all[1].Freeze()
		if got := list(9); !slices.Equal(got, []holding{{"c", "n3"}, {"a", "n1"}, {"b", "n3"}}) {
			t.Errorf("without n2: %v", got)
		}
		_, err := ms.all[0].cluster().ListTenants(t.Context(), &tenantryv1.ListTenantsRequest{Order: 9})
		wantCode(t, err, connect.CodeInvalidArgument, "order")
	})
}
