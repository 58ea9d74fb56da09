package rpc_test

import (
	"context"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/shard"
)

// update returns a change of the role "x". Without a value, the node does not know it.
func update(value string, change func(*shard.Update)) *shard.Update {
	u := &shard.Update{Change: &cache.KeyChange{
		Kind: &cache.Kind{Name: "role"}, Key: "x", Age: time.Second,
	}}
	if value != "" {
		u.Value = &cache.Answer{Value: []byte(value), Version: 7, Versioned: true}
	}
	if change != nil {
		change(u)
	}
	return u
}

func sendAll(updates ...*shard.Update) func(context.Context, []string, *shard.WatchPosition,
	func(*shard.Update) error) error {
	return func(_ context.Context, _ []string, _ *shard.WatchPosition,
		send func(*shard.Update) error) error {
		for _, u := range updates {
			if err := send(u); err != nil {
				return err
			}
		}
		return nil
	}
}

// watchUpdates are one update of each kind.
func watchUpdates() []*shard.Update {
	return []*shard.Update{
		{Proven: true, Age: 200 * time.Millisecond},
		update(`{"a":
1}`, nil),
		update("2", func(u *shard.Update) { u.Change.Confirmed = true }),
		update("", func(u *shard.Update) { u.Value = &cache.Answer{Absent: true} }),
		update("", nil),
		update(strings.Repeat("1", 65<<10), nil),
		{},
		{Reset: shard.ResetOverflow},
	}
}

func TestWatch(t *testing.T) {
	h := serve(t, nil)
	h.node.OnWatch = sendAll(watchUpdates()...)
	client := tenantryv1connect.NewCacheServiceClient(h1(t), h.url)
	stream, err := client.Watch(t.Context(), &tenantryv1.WatchRequest{Tenant: "acme"})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for stream.Receive() {
		m := stream.Msg()
		if len(m.GetPosition()) == 0 {
			t.Errorf("no position: %v", m)
		}
		switch c := m.GetChange(); {
		case c != nil:
			got = append(got, strings.TrimPrefix(c.GetEffect().String(), "EFFECT_")+" "+
				string(c.GetValue()))
			if len(c.GetFreshness().GetToken()) == 0 {
				t.Errorf("no token: %v", c)
			}
		case m.GetReset_() != nil:
			got = append(got, m.GetReset_().GetCause().String())
		case m.GetProof() != nil:
			got = append(got, "proof "+m.GetProof().GetAge().AsDuration().String())
		default:
			got = append(got, "nothing")
		}
	}
	if err := stream.Err(); err != nil {
		t.Fatal(err)
	}
	want := []string{
		"proof 200ms", "SET {\"a\":\n1}", "CONFIRMED 2", "REMOVED ", "INVALIDATED ", "INVALIDATED ",
		"nothing", "CAUSE_OVERFLOW",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestWatchAsServerSentEvents(t *testing.T) {
	h := serve(t, nil)
	h.node.OnWatch = sendAll(watchUpdates()...)
	res, body := h.get(t, "/v1/tenants/acme/watch?kind=role&kind=user")
	if res.Header.Get("Content-Type") != "text/event-stream" {
		t.Errorf("%v %s", res.Header, body)
	}
	const id = "id: POSITION\n"
	const change = "event: change\n" + id + `data: {"kind":"role","key":"x","effect":`
	want := "event: proof\n" + id + `data: {"age":"0.200s","elapsed":"0s"}` + "\n\n" +
		change + `"set","value":{"a":1},"freshness":"fresh","version":7}` + "\n\n" +
		change + `"confirmed","value":2,"freshness":"fresh","version":7}` + "\n\n" +
		change + `"removed","freshness":"fresh"}` + "\n\n" +
		change + `"invalidated","freshness":"stale"}` + "\n\n" +
		change + `"invalidated","freshness":"stale"}` + "\n\n" + ":\n\n" +
		"event: reset\n" + id + `data: {"cause":"overflow"}` + "\n\n"
	body = regexp.MustCompile(`"elapsed":"[0-9.]+s"`).ReplaceAllString(body, `"elapsed":"0s"`)
	body = regexp.MustCompile(`id: AQ[\w-]{32}\n`).ReplaceAllString(body, id)
	if diff := cmp.Diff(want, body); diff != "" {
		t.Error(diff)
	}
	h.node.OnWatch = sendAll(watchUpdates()[1])
	if _, body := h.get(t, "/v1/tenants/acme/watch?keys_only=true"); strings.Contains(body, "value") {
		t.Error(body)
	}
}

func TestWatchRefusals(t *testing.T) {
	h := serve(t, nil)
	for path, want := range map[string]int{
		"/v1/tenants/a%2Fb/watch":                     400,
		"/v1/tenants/acme/watch?position=%21":         400,
		"/v1/tenants/acme/watch?keys_only=yes":        400,
		"/v1/tenants/acme/watch?kinds=role":           400,
		"/v1/tenants/acme/watch?keys_only=&kind=role": 400,
	} {
		if res, body := h.get(t, path); res.StatusCode != want {
			t.Errorf("%s: got %d %s, want %d", path, res.StatusCode, body, want)
		}
	}
	for err, want := range map[error]int{
		&shard.UnknownKindError{Kind: "x"}: 400, shard.ErrNotCached: 400, shard.ErrWatchLimit: 429,
		shard.ErrUnknownTenant: 404,
	} {
		h.node.OnWatch = func(context.Context, []string, *shard.WatchPosition,
			func(*shard.Update) error) error {
			return err
		}
		if res, body := h.get(t, "/v1/tenants/acme/watch"); res.StatusCode != want {
			t.Errorf("%v: got %d %s, want %d", err, res.StatusCode, body, want)
		}
	}
}

// A watch follows the tenant from owner to owner. It passes on the position, so that the next owner
// can go on. If none can, the client gets a reset.
func TestWatchMoves(t *testing.T) {
	bubble(t, 3, func(t *testing.T, ms *members) {
		serve := func(i int, understands bool) {
			ms.all[i].node.OnWatch = func(ctx context.Context, _ []string, from *shard.WatchPosition,
				send func(*shard.Update) error) error {
				first := &shard.Update{Proven: true}
				if from != nil && !understands {
					first = &shard.Update{Reset: shard.ResetPosition}
				}
				first.Position.Mark = uint64(i)
				if err := send(first); err != nil {
					return err
				}
				<-ctx.Done()
				return ctx.Err()
			}
		}
		serve(1, true)
		serve(2, true)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		stream, err := ms.all[0].cache().Watch(ctx, &tenantryv1.WatchRequest{Tenant: "acme"})
		if err != nil {
			t.Fatal(err)
		}
		next := func(want string) {
			t.Helper()
			for stream.Receive() {
				if m := stream.Msg(); m.GetReset_() != nil && m.GetReset_().GetCause().String() == want ||
					m.GetProof() != nil && want == "proof" {
					return
				} else if m.GetWhat() != nil {
					t.Fatalf("got %v, want %s", m, want)
				}
			}
			t.Fatal(stream.Err())
		}
		next("proof")
		ms.all[1].Kill()
		next("proof")
		ms.all[1].Work(0)
		serve(1, false)
		serve(2, false)
		ms.all[2].Kill()
		next("CAUSE_MOVED")
	})
}

// A proof that waits on its way between two nodes gets older.
func TestProofsAge(t *testing.T) {
	bubble(t, 2, func(t *testing.T, ms *members) {
		ms.all[1].node.OnWatch = sendAll(&shard.Update{Proven: true, Age: time.Second})
		ms.all[1].Work(500 * time.Millisecond) // before it gets the request
		stream, err := ms.all[0].cache().Watch(t.Context(), &tenantryv1.WatchRequest{Tenant: "acme"})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = stream.Close() }()
		if !stream.Receive() {
			t.Fatal(stream.Err())
		}
		if p := stream.Msg().GetProof(); p.GetAge().AsDuration() != 1500*time.Millisecond {
			t.Errorf("the age is %v", p.GetAge().AsDuration())
		}
	})
}

// A stream ends soon after the caller has lost its permission.
func TestWatchEndsWithPermission(t *testing.T) {
	var revoked atomic.Bool
	change := func(_ string, c *rpc.Config) {
		c.Authenticate = func(ctx context.Context, header http.Header) (*auth.Caller, error) {
			if revoked.Load() {
				return nil, auth.ErrUnknown
			}
			return auth.Anonymous(ctx, header)
		}
	}
	bubbleWith(t, 2, change, func(t *testing.T, ms *members) {
		node := ms.all[1].node
		node.OnWatch = func(_ context.Context, _ []string, _ *shard.WatchPosition,
			send func(*shard.Update) error) error {
			for {
				if err := send(&shard.Update{Proven: true}); err != nil {
					return err
				}
				time.Sleep(time.Second)
			}
		}
		stream, err := ms.all[1].cache().Watch(t.Context(), &tenantryv1.WatchRequest{Tenant: "acme"})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(20 * time.Second)
		revoked.Store(true)
		begin := time.Now()
		for stream.Receive() {
		}
		if code := connect.CodeOf(stream.Err()); code != connect.CodeUnauthenticated {
			t.Errorf("got %v, want unauthenticated", stream.Err())
		}
		if took := time.Since(begin); took > 10*time.Second {
			t.Errorf("the stream went on for %v", took)
		}
	})
}

// A client that does not read its watch must not make the owner count as down for everybody.
func TestSlowWatchKeepsOwnerUp(t *testing.T) {
	bubble(t, 2, func(t *testing.T, ms *members) {
		ms.all[1].node.Set("acme", "user", "u", fresh("1"))
		ms.all[1].node.OnWatch = func(ctx context.Context, _ []string, _ *shard.WatchPosition,
			send func(*shard.Update) error) error {
			_ = send(&shard.Update{Proven: true})
			<-ctx.Done()
			return ctx.Err()
		}
		c := ms.all[0].cache()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		stream, err := c.Watch(ctx, &tenantryv1.WatchRequest{Tenant: "acme"})
		if err != nil {
			t.Fatal(err)
		}
		defer stream.Close()
		time.Sleep(5 * time.Second)
		stream.Receive()
		time.Sleep(time.Millisecond)
		_, err = c.Get(ctx, &tenantryv1.GetRequest{Tenant: "acme", Kind: "user", Key: "u"})
		if cancel(); err != nil {
			t.Error(err)
		}
	})
}

// An EventSource tries again only after a stream with status 200.
func TestEventSourceTriesAgain(t *testing.T) {
	retry := regexp.MustCompile(`^retry: 1\d{3}\n: .+\n\n$`)
	for _, err := range []error{shard.ErrTenantLimit, shard.ErrWatchLimit, shard.ErrNotHeld, nil} {
		bubble(t, 2, func(t *testing.T, ms *members) {
			ms.all[1].node.OnWatch = func(context.Context, []string, *shard.WatchPosition,
				func(*shard.Update) error) error {
				return err
			}
			for _, m := range ms.all {
				res, body := m.rest(t, "/v1/tenants/acme/watch?_=1", "Accept", "text/event-stream")
				if res.StatusCode != http.StatusOK || !retry.MatchString(body) ||
					res.Header.Get("Content-Type") != "text/event-stream" {
					t.Errorf("%v at %s: got %d %v %q", err, m.url, res.StatusCode, res.Header, body)
				}
			}
		})
	}
}

// The second request needs the connection of the first.
func TestHeadOfWatchEnds(t *testing.T) {
	h, c := serve(t, nil), h1(t)
	h.node.OnWatch = func(ctx context.Context, _ []string, _ *shard.WatchPosition,
		send func(*shard.Update) error) error {
		_ = send(&shard.Update{Proven: true})
		<-ctx.Done()
		return ctx.Err()
	}
	for range 2 {
		res, _ := h.send(t, c, http.MethodHead, "/v1/tenants/acme/watch")
		if res.StatusCode != http.StatusOK || res.Header.Get("Content-Type") != "text/event-stream" {
			t.Errorf("got %d %v", res.StatusCode, res.Header)
		}
	}
}
