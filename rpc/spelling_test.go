package rpc_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/handlertest"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/rpc/rpctest"
	"github.com/tenantry/tenantry/shard"
)

// reloadedSpelling is a spelling that changes while a node runs.
type reloadedSpelling struct{ atomic.Pointer[peers.Spelling] }

func (r *reloadedSpelling) set(s peers.Spelling) { r.Store(&s) }
func (r *reloadedSpelling) get() peers.Spelling  { return *r.Load() }

func TestNodesWithAnotherSpelling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, network := rpctest.NewNode(t), new(rpctest.Network)
		node.Set("t", "role", "a", lasting("1"))
		node.Set("t", "user", "a", lasting("1"))
		cfg := handlertest.Config(node, "n1")
		cfg.Cluster.Secret = "secret"
		cfg.Names.Spelling = func() peers.Spelling {
			return peers.NewSpelling("lower", map[string]string{"user": "lower", "role": "upper"})
		}
		network.Serve("n1", rpc.NewHandler(cfg))
		var spelling reloadedSpelling
		calls := handlertest.PeersConfig("n2", network)
		calls.Secret = "secret"
		calls.Spelling = spelling.get
		caller := peers.New(calls)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() { _ = caller.Run(ctx) }()

		for _, test := range []struct {
			spelling peers.Spelling
			refused  string
		}{
			{"lower role=upper user=lower", ""},
			{"exact role=upper user=lower", "role user question keys peek lists watch follow"},
			{"upper role=upper user=lower", "role user question keys peek lists watch follow"},
			{"lower user=lower", "role question keys watch follow"},
			{"lower role=upper user=upper", "user watch follow"},
			{"lower new=lower role=upper user=lower", "watch follow"},
		} {
			spelling.set(test.spelling)
			if got := refusedCalls(ctx, caller, network, test.spelling); got != test.refused {
				t.Errorf("with %q, the node refuses %q, want %q", test.spelling, got, test.refused)
			}
		}
	})
}

// refusedCalls names the calls that node n1 refuses.
func refusedCalls(ctx context.Context, caller *peers.Peers, network http.RoundTripper,
	spelling peers.Spelling) string {
	var refused []string
	note := func(name string, isRefused bool) {
		if isRefused {
			refused = append(refused, name)
		}
	}
	owner := shard.Peer{ID: "n1", Name: "n1", URL: "http://n1"}
	owners := []shard.Peer{owner}
	for _, kind := range []string{"role", "user"} {
		_, err := caller.Get(ctx, owners, &tenantryv1.PeerRead{Tenant: "t", Kind: kind, Key: "a"})
		note(kind, errors.Is(err, peers.ErrOtherDefinition))
	}
	_, err := caller.Get(ctx, owners,
		&tenantryv1.PeerRead{Tenant: "t", Question: new(tenantryv1.PeerQuestion)})
	note("question", err != nil)
	_, err = caller.Keys(ctx, owners, &tenantryv1.KeysRequest{Tenant: "t", Kind: "role"})
	note("keys", request.IsNotHeld(err))

	// Peers hides why a peek has no result.
	withHeaders, call := connect.NewClientContext(ctx)
	call.RequestHeader().Set(peers.SecretHeader, "secret")
	call.RequestHeader().Set(peers.SpellingHeader, string(spelling))
	client := tenantryv1connect.NewPeerServiceClient(&http.Client{Transport: network}, owner.URL)
	_, err = client.Peek(withHeaders, &tenantryv1.PeekRequest{Tenant: "t"})
	note("peek", err != nil)
	_, err = caller.AwaitLists(ctx, owner, shard.Activity{Tenant: "t"}, nil)
	note("lists", err != nil)
	note("activity", caller.Activity(ctx, owner, []shard.Activity{{Tenant: "t"}}) != nil)

	watching, stop := context.WithTimeout(ctx, time.Second)
	defer stop()
	err = caller.Watch(watching, owner, &tenantryv1.WatchRequest{Tenant: "t"},
		func(*tenantryv1.WatchResponse) error { return nil })
	note("watch", request.IsNotHeld(err))
	following, stop := context.WithTimeout(ctx, time.Second)
	defer stop()
	err = caller.Follow(following, owner,
		func(_ context.Context, send func(*tenantryv1.FollowRequest) error) error {
			return send(new(tenantryv1.FollowRequest))
		}, func(*tenantryv1.FollowResponse) error { return nil })
	note("follow", request.IsNotHeld(err))
	return strings.Join(refused, " ")
}

func TestNewSpellingDropsCopies(t *testing.T) {
	var spelling reloadedSpelling
	spelling.set("exact")
	inSession(t, func(c *rpc.Config) { c.Names.Spelling = spelling.get }, func(s *rawSession) {
		s.read("t", "a")
		s.want("1 for 1m0s")
		spelling.set("exact role=lower")
		time.Sleep(time.Second)
		s.want("drop t")
		s.read("t", "a")
		s.want("1 for 1m0s")
	})
}
