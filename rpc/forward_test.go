package rpc_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/rpctest"
	"github.com/tenantry/tenantry/shard"
)

// seed sets many kinds of entries and errors on the owners.
func (ms *members) seed() {
	unversioned := fresh(`{"name":"é"}`)
	unversioned.Versioned, unversioned.Version = false, 0
	stale := fresh("{}")
	stale.State, stale.Age = cache.Stale, time.Hour
	event := fresh("{}")
	event.State, event.Source = cache.Provisional, cache.SourceEvent
	origin := fresh(`{"value":[1.50, "<"]}`)
	origin.Source = cache.SourceOrigin
	ms.set("credit-config", "crm.leads.create", fresh(`{"cost":3.10}`))
	ms.set("credit-config", "broken", fresh(`{"cost":null}`))
	ms.set("credit-balance", "u1", fresh(`{"availableCredits":3.1}`))
	ms.set("user", "u1", fresh("{\"a\" : \" \\u0000<>&\u2028\"}\n"))
	ms.set("user", "u2", unversioned)
	ms.set("user", "stale", stale)
	ms.set("user", "event", event)
	ms.set("hierarchy", "e1", fresh(`{"entityId":"e1"}`))
	ms.set("role", "admin", fresh(`{"permissions":["crm.*"]}`))
	ms.set("role", "absent", cache.Answer{Absent: true, Age: time.Second, AsOf: time.Minute})
	ms.set("user-status", "u1", fresh(`{"status":"active","roles":["admin","none"]}`))
	ms.set("config", "c", origin)
	for _, key := range []string{"none", "a\x00", strings.Repeat("x", 512), "ü/ä"} {
		ms.set("user", key, cache.Answer{Absent: true, Source: cache.SourceOrigin})
	}
	for key, err := range failures() {
		for _, m := range ms.all { // the origin fails for all nodes
			m.node.Fail("acme", "user", key, err)
			m.node.Fail("acme", "credit-config", key, err)
		}
	}
}

// failures returns all errors of a node by key.
func failures() map[string]error {
	return map[string]error{
		"kind":  &shard.UnknownKindError{Kind: "user", Known: []string{"role"}},
		"limit": shard.ErrTenantLimit,
		"old":   cache.ErrTooOld,
		"unavailable": &cache.UnavailableError{
			RetryAfter: 7 * time.Second, Err: &cache.FaultError{
				Reason: "timeout", Err: errors.New("10.0.0.1"),
			},
		},
		"fault": &cache.FaultError{
			Reason: "status", RetryAfter: 90 * time.Second, Err: errors.New("10.0.0.1"),
		},
		"rows": &cache.FaultError{
			Reason: "malformed", Err: &cache.AmbiguousError{Kind: "user", Key: "rows"},
		},
		"bug": errors.New("10.0.0.1"),
	}
}

// userKeys returns the keys of the users that seed sets, and others.
func userKeys() []string {
	keys := []string{"u1", "u2", "stale", "event", "none", "a\x00", strings.Repeat("x", 512), "ü/ä"}
	for key := range failures() {
		keys = append(keys, key)
	}
	return keys
}

// A node that does not own a tenant returns exactly the owner's response.
func TestForwardedResponseEqualsOwners(t *testing.T) {
	bubble(t, 3, func(t *testing.T, ms *members) {
		ms.seed()
		forwards, owner := ms.all[0], ms.all[1]
		for _, key := range userKeys() {
			for _, options := range [][]connect.ClientOption{
				nil, {connect.WithProtoJSON()}, {connect.WithHTTPGet()},
			} {
				req := &tenantryv1.GetRequest{Tenant: "acme", Kind: "user", Key: key}
				want, wantErr := owner.cache(options...).Get(t.Context(), req)
				got, err := forwards.cache(options...).Get(t.Context(), req)
				if diff := cmp.Diff(want, got, protocmp.Transform()); diff != "" {
					t.Errorf("%q: %s", key, diff)
				}
				if diff := cmp.Diff(visibleError(wantErr), visibleError(err)); diff != "" {
					t.Errorf("%q: %s", key, diff)
				}
			}
		}
		for _, read := range forwards.node.Reads() { // only after all owners failed
			if failures()[read.Key] == nil {
				t.Errorf("read %v", read)
			}
		}
		if strings.Contains(forwards.log.String(), "10.0.0.1") {
			t.Error("the forwarding node logged the owner's error")
		}
	})
}

// visibleError returns all parts of an error that a caller sees.
func visibleError(err error) []string {
	e, ok := errors.AsType[*connect.Error](err)
	if !ok {
		return []string{fmt.Sprint(err)}
	}
	seen := []string{e.Code().String(), e.Message(), e.Meta().Get("Retry-After")}
	for _, d := range e.Details() {
		m, err := d.Value()
		seen = append(seen, fmt.Sprint(d.Type(), m, err))
	}
	return seen
}

func TestForwardedRESTResponseEqualsOwners(t *testing.T) {
	bubble(t, 3, func(t *testing.T, ms *members) {
		ms.seed()
		paths := []string{
			"/api/credits/check/crm.leads.create", "/api/credits/check/crm.leads.create?userId=u1",
			"/api/credits/check/none",
			"/api/credits/check/broken", "/api/credits/check/crm.leads.create?userId=u9",
			"/api/authorize/crm.leads.create?userId=u1",
			"/api/authorize/none?userId=u9", "/api/authorize/limit?userId=u1",
			"/api/authorize/unavailable?userId=u1",
			"/api/users/u1/status", "/api/hierarchy/e1", "/api/roles/admin/permissions",
			"/api/roles/absent/permissions", "/api/configs/c", "/api/configs/none",
		}
		for _, key := range userKeys() {
			paths = append(paths, "/api/users/"+strings.NewReplacer("/", "%2F", "\x00", "%00").Replace(key))
		}
		for _, path := range paths {
			want, wantBody := ms.all[1].rest(t, path)
			got, body := ms.all[0].rest(t, path)
			want.Header.Del("Tenantry-Process") // of the node that was called
			got.Header.Del("Tenantry-Process")
			if got.StatusCode >= 400 {
				want.Header.Del("Tenantry-Node") // either node may refuse
				got.Header.Del("Tenantry-Node")
			}
			if diff := cmp.Diff(want.Header, got.Header); diff != "" ||
				want.StatusCode != got.StatusCode || body != wantBody {
				t.Errorf("%s: %d %q, want %d %q %s", path, got.StatusCode, body,
					want.StatusCode, wantBody, diff)
			}
			if etag := want.Header.Get("ETag"); etag != "" {
				got, _ := ms.all[0].rest(t, path, "If-None-Match", etag)
				if got.StatusCode != http.StatusNotModified {
					t.Errorf("%s: %d", path, got.StatusCode)
				}
			}
		}
	})
}

func TestForwardedBatch(t *testing.T) {
	bubble(t, 3, func(t *testing.T, ms *members) {
		ms.seed()
		ms.all[1].Work(time.Millisecond)
		req := &tenantryv1.BatchGetRequest{Tenant: "acme", MaxAge: durationpb.New(time.Hour)}
		for range 15 {
			for _, key := range userKeys() {
				req.Items = append(req.Items, &tenantryv1.BatchGetItem{Kind: "user", Key: key, MinVersion: 3})
			}
		}
		want, err := ms.all[1].cache().BatchGet(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		ms.all[1].Requests()
		got, err := ms.all[0].cache().BatchGet(t.Context(), req)
		for _, r := range got.GetResults() {
			if r.GetFreshness() != nil {
				age := r.Freshness.GetAge().AsDuration().Truncate(100 * time.Millisecond) // without the delay
				r.Freshness.Age = durationpb.New(age)
				r.Freshness.AsOf = nil
			}
		}
		for _, r := range want.GetResults() {
			if r.GetFreshness() != nil {
				r.Freshness.AsOf = nil
			}
		}
		if diff := cmp.Diff(want, got, protocmp.Transform()); diff != "" || err != nil {
			t.Error(err, diff)
		}
		calls := len(ms.all[1].Requests())
		// Each error and each of three absent items needs its own call.
		deferred := 15 * (len(failures()) + 3)
		if calls > deferred+40 {
			t.Errorf("%d calls for %d reads", calls, len(req.GetItems()))
		}
	})
}

func TestForwardedFreshness(t *testing.T) {
	bubble(t, 2, func(t *testing.T, ms *members) {
		ms.set("role", "a", fresh("{}"))
		ms.all[1].Work(20 * time.Millisecond)
		f := ms.all[0].get(t, &tenantryv1.GetRequest{Kind: "role", Key: "a"}).GetFreshness()
		if f.GetAge().AsDuration() != 1520*time.Millisecond || f.GetNode() != "n2" ||
			f.GetEpoch() != 41 || f.GetVersion() != 7 {
			t.Error(f)
		}
		_, err := ms.all[0].cache().Get(t.Context(), &tenantryv1.GetRequest{
			Tenant: "acme", Kind: "user", Key: "none",
		})
		e := wantCode(t, err, connect.CodeNotFound, `the origin has no user "none"`)
		absent, err := e.Details()[0].Value()
		if f, ok := absent.(*tenantryv1.Freshness); !ok || err != nil || f.GetNode() != "n2" ||
			f.GetState() != tenantryv1.Freshness_FRESH || f.GetAge().AsDuration() != 20*time.Millisecond {
			t.Error(absent, err)
		}
		res, _ := ms.all[0].rest(t, "/api/users/none")
		if res.StatusCode != http.StatusNotFound ||
			res.Header.Get("Tenantry-Freshness") != "fresh" || res.Header.Get("Age") != "0" {
			t.Error(res.StatusCode, res.Header)
		}
		res, _ = ms.all[0].rest(t, "/v1/tenants/acme/entries/role/a")
		if res.Header.Get("Tenantry-Node") != "n2" || res.Header.Get("Age") != "1" {
			t.Error(res.Header)
		}
	})
}

// A node without its origin waits a moment for owners that have just gone down.
func TestReadWaitsForBusyOwners(t *testing.T) {
	bubble(t, 3, func(t *testing.T, ms *members) {
		ms.all[0].node.Fail("acme", "user", "u", &cache.FaultError{Reason: "open", Err: io.EOF})
		for _, owner := range ms.all[1:] {
			owner.node.Set("acme", "user", "u", fresh("1"))
			owner.Kill()
			time.AfterFunc(100*time.Millisecond, func() { owner.Work(0) })
		}
		req := &tenantryv1.GetRequest{Tenant: "acme", Kind: "user", Key: "u"}
		if _, err := ms.all[0].cache().Get(t.Context(), req); err != nil {
			t.Error(err)
		}
	})
}

// An owner reads the origin 8 times at once, and refuses a read that has waited for 2 s.
func TestForwardedColdBatch(t *testing.T) {
	bubble(t, 2, func(t *testing.T, ms *members) {
		slots := make(chan struct{}, 8)
		ms.all[1].node.Wait = func(_ context.Context, e rpctest.Entry) {
			select {
			case slots <- struct{}{}:
				time.Sleep(100 * time.Millisecond)
				<-slots
			case <-time.After(2 * time.Second):
				t.Errorf("%s has timed out behind the other reads of its batch", e.Key)
			}
		}
		req := &tenantryv1.BatchGetRequest{Tenant: "acme"}
		for i := range 300 {
			req.Items = append(req.Items, &tenantryv1.BatchGetItem{Kind: "user", Key: fmt.Sprint("u", i)})
		}
		_, err := ms.all[0].cache().BatchGet(t.Context(), req)
		if n := len(ms.all[1].node.Reads()); err != nil || n != len(req.Items) {
			t.Errorf("the owner has read %d items: %v", n, err)
		}
	})
}
