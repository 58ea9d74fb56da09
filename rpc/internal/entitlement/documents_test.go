package entitlement

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/rpctest"
)

// FuzzValues parses any JSON. Without an error, the result is complete.
func FuzzValues(f *testing.F) {
	f.Add([]byte(`{"status":"active","roles":["a"],"permissions":["*"],"value":1,"cost":1.5}`))
	f.Add([]byte(`{"status":null,"roles":[null],"permissions":null,"value":null}`))
	f.Add([]byte(`[]`))
	f.Fuzz(func(t *testing.T, value []byte) {
		if !json.Valid(value) {
			return
		}
		e := request.Key{Tenant: "t", Kind: "k", Key: "x"}
		if u, err := ParseUserStatus(e, value); err == nil && (u.RawStatus == nil || u.Roles == nil ||
			!json.Valid(u.RawRoles)) {
			t.Fatalf("%+v", u)
		}
		if p, raw, err := ParsePermissions(e, value); err == nil && (p == nil || !json.Valid(raw)) {
			t.Fatal(p)
		}
		if raw, err := ParseConfig(e, value); err == nil && !json.Valid(raw) {
			t.Fatal(raw)
		}
	})
}

// fakeNode answers by kind.
type fakeNode struct {
	rpctest.Alone

	answers map[string]cache.Answer
}

func (n fakeNode) Read(_ context.Context, _, kind, _ string,
	_ cache.ReadOptions) (cache.Answer, error) {
	return n.answers[kind], nil
}

// BenchmarkAuthorize decides for a user with three roles of 20 permissions each, all in memory.
func BenchmarkAuthorize(b *testing.B) {
	permissions := `"crm.reports.run"` + strings.Repeat(`,"crm.contacts.merge"`, 18) + `,"crm.leads.*"`
	node := fakeNode{answers: map[string]cache.Answer{
		KindUserStatus:             {Value: []byte(`{"status":"active","roles":["a","b","c"]}`)},
		KindRole:                   {Value: []byte(`{"permissions":[` + permissions + `]}`)},
		decision.KindCreditConfig:  {Value: []byte(`{"cost":3.10}`)},
		decision.KindCreditBalance: {Value: []byte(`{"userId":"u","availableCredits":12}`)},
	}}
	active := func() decision.Settings { return decision.Settings{Active: []string{"active"}} }
	s := New(dispatch.New(dispatch.Config{Node: dispatch.Adapt(node)}),
		request.Names{}, active, nil)
	caller, _ := auth.Anonymous(b.Context(), nil)
	ctx := request.WithCaller(b.Context(), caller)
	req := &tenantryv1.AuthorizeRequest{Tenant: "t", UserId: "u", Operation: "crm.leads.create"}
	b.ReportAllocs()
	for b.Loop() {
		if res, err := s.Authorize(ctx, req); err != nil || !res.GetAllowed() {
			b.Fatal(res, err)
		}
	}
}
