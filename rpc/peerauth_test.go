package rpc_test

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/handlertest"
	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/rpc/rpctest"
	"github.com/tenantry/tenantry/shard"
)

// headers adds headers to all calls and streams of a client.
type headers map[string]string

func (s headers) set(h http.Header) {
	for name, value := range s {
		h[http.CanonicalHeaderKey(name)] = []string{value}
	}
}

func (s headers) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		s.set(req.Header())
		return next(ctx, req)
	}
}

func (s headers) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return func(ctx context.Context, spec connect.Spec) connect.StreamingClientConn {
		c := next(ctx, spec)
		s.set(c.RequestHeader())
		return c
	}
}

func (s headers) WrapStreamingHandler(
	next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return next
}

// callPeerService calls every method of PeerService.
func callPeerService(ctx context.Context, c tenantryv1connect.PeerServiceClient) map[string]error {
	errs := make(map[string]error)
	_, errs["Get"] = c.Get(ctx,
		&tenantryv1.PeerServiceGetRequest{Reads: []*tenantryv1.PeerRead{{
			Tenant: "t", Kind: "user", Key: "u",
		}}})
	_, errs["Keys"] = c.Keys(ctx, &tenantryv1.KeysRequest{Tenant: "t", Kind: "role"})
	_, errs["Peek"] = c.Peek(ctx, &tenantryv1.PeekRequest{
		Tenant: "t", Items: []*tenantryv1.PeekItem{{Kind: "user", Key: "u"}},
	})
	_, errs["Activity"] = c.Activity(ctx,
		&tenantryv1.ActivityRequest{Tenants: []*tenantryv1.TenantActivity{{Tenant: "t"}}})
	_, errs["TenantStates"] = c.TenantStates(ctx,
		&tenantryv1.TenantStatesRequest{Tenants: []string{"t"}, Activate: true})
	errs["Export"] = drainStream(c.Export(ctx, &tenantryv1.ExportRequest{Tenant: "t"}))
	errs["Tenants"] = drainStream(c.Tenants(ctx, &tenantryv1.TenantsRequest{}))
	return errs
}

// drainStream reads a stream to its end and returns its error.
func drainStream[T any](stream *connect.ServerStreamForClient[T], err error) error {
	if err != nil {
		return err
	}
	for stream.Receive() {
	}
	return errors.Join(stream.Err(), stream.Close())
}

// callOtherServices calls methods of the other services that need authentication.
func callOtherServices(ctx context.Context, hc *http.Client, url string,
	options ...connect.ClientOption) map[string]error {
	errs := make(map[string]error)
	cache := tenantryv1connect.NewCacheServiceClient(hc, url, options...)
	_, errs["Get"] = cache.Get(ctx, &tenantryv1.GetRequest{Tenant: "t", Kind: "user", Key: "u"})
	_, errs["BatchGet"] = cache.BatchGet(ctx, &tenantryv1.BatchGetRequest{Tenant: "t"})
	_, errs["Authorize"] = tenantryv1connect.NewEntitlementServiceClient(hc, url,
		options...).Authorize(ctx, &tenantryv1.AuthorizeRequest{Tenant: "t", Operation: "o", UserId: "u"})
	cluster := tenantryv1connect.NewClusterServiceClient(hc, url, options...)
	_, errs["ListMembers"] = cluster.ListMembers(ctx, &tenantryv1.ListMembersRequest{})
	_, errs["DropTenant"] = cluster.DropTenant(ctx, &tenantryv1.DropTenantRequest{Tenant: "t"})
	watch, err := cluster.WatchRing(ctx, &tenantryv1.WatchRingRequest{})
	if errs["WatchRing"] = err; err == nil {
		watch.Receive()
		errs["WatchRing"] = watch.Err()
		_ = watch.Close()
	}
	return errs
}

func TestPeerServiceRefusesClients(t *testing.T) {
	for name, test := range map[string]struct {
		secret string
		sent   headers
	}{
		"no header":    {clusterSecret, nil},
		"empty secret": {clusterSecret, headers{peers.SecretHeader: ""}},
		"wrong secret": {clusterSecret, headers{
			peers.SecretHeader: clusterSecret + "x",
		}},
		"beginning of the secret": {
			clusterSecret, headers{peers.SecretHeader: clusterSecret[:5]},
		},
		"secret in capitals": {
			clusterSecret, headers{peers.SecretHeader: strings.ToUpper(clusterSecret)},
		},
		"only the name of a node": {clusterSecret, headers{peers.NodeHeader: "n2"}},
		"secret as a bearer token": {clusterSecret, headers{
			"Authorization": "Bearer " + clusterSecret,
		}},
		"node without a secret": {"", headers{peers.SecretHeader: clusterSecret}},
		"node without a secret, empty header": {"", headers{
			peers.SecretHeader: "", peers.NodeHeader: "n2",
		}},
	} {
		t.Run(name, func(t *testing.T) {
			log := new(logBuffer)
			h := serve(t, func(c *rpc.Config) {
				c.Cluster.Secret = test.secret
				c.Logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
			})
			for _, w := range protocols() {
				options := slices.Concat(w.options,
					[]connect.ClientOption{connect.WithInterceptors(test.sent)})
				c := tenantryv1connect.NewPeerServiceClient(w.http(t), h.url, options...)
				for method, err := range callPeerService(t.Context(), c) {
					if connect.CodeOf(err) != connect.CodeUnauthenticated ||
						strings.Contains(err.Error(), clusterSecret) {
						t.Errorf("%s: %s: %v", w.name, method, err)
					}
				}
			}
			message := url.QueryEscape(`{"reads":[{"tenant":"t","kind":"user","key":"u"}]}`)
			for _, method := range []string{
				http.MethodGet, http.MethodHead, http.MethodPut, http.MethodOptions,
			} {
				res, body := h.send(t, h1(t), method,
					"/tenantry.v1.PeerService/Get?connect=v1&encoding=json&message="+
						message, test.sent.list()...)
				if res.StatusCode < 400 || strings.Contains(body, "results") {
					t.Errorf("%s: %d %s", method, res.StatusCode, body)
				}
			}
			reads, cached := h.node.Reads(), h.node.CachedReads()
			activity := h.node.ReceivedActivity()
			if reads != nil || cached != nil || activity != nil {
				t.Error("calls reached the node:", reads, cached, activity)
			}
			if strings.Contains(log.String(), clusterSecret) {
				t.Error("the log has the secret")
			}
		})
	}
}

func (s headers) list() (pairs []string) {
	for name, value := range s {
		pairs = append(pairs, name, value)
	}
	return pairs
}

func TestSecretAuthenticatesNodes(t *testing.T) {
	h := serve(t, func(c *rpc.Config) {
		c.Authenticate = refuse
	})
	h.node.Set("t", "user", "u", fresh("{}"))
	h.node.Activate("t") // for the export
	sent := headers{peers.SecretHeader: clusterSecret, peers.NodeHeader: "n2"}
	for _, w := range protocols() {
		hc, options := w.http(t), slices.Concat(w.options,
			[]connect.ClientOption{connect.WithInterceptors(sent)})
		c := tenantryv1connect.NewPeerServiceClient(hc, h.url, options...)
		for method, err := range callPeerService(t.Context(), c) {
			if err != nil {
				t.Errorf("%s: %s: %v", w.name, method, err)
			}
		}
		_, err := tenantryv1connect.NewCacheServiceClient(hc, h.url, options...).Get(t.Context(),
			&tenantryv1.GetRequest{Tenant: "t", Kind: "user", Key: "u"})
		if err != nil {
			t.Errorf("%s: %v", w.name, err)
		}
	}
	activity := h.node.ReceivedActivity()
	if len(activity) != len(protocols()) || activity[0].Tenant != "t" {
		t.Error(activity)
	}
	reads := make([]*tenantryv1.PeerRead, 1001)
	activities := make([]*tenantryv1.TenantActivity, shard.MaxTenantsPerCall+1)
	c := tenantryv1connect.NewPeerServiceClient(h1(t), h.url, connect.WithInterceptors(sent))
	_, err := c.Get(t.Context(), &tenantryv1.PeerServiceGetRequest{Reads: reads})
	wantCode(t, err, connect.CodeInvalidArgument, "reads: more than 1000")
	_, err = c.Activity(t.Context(), &tenantryv1.ActivityRequest{Tenants: activities})
	wantCode(t, err, connect.CodeInvalidArgument, "tenants: more than 10000")
	_, err = c.Activity(t.Context(), &tenantryv1.ActivityRequest{Tenants: activities[:1]})
	wantCode(t, err, connect.CodeInvalidArgument, "tenants: ")
	_, err = c.TenantStates(t.Context(), &tenantryv1.TenantStatesRequest{
		Activate: true, Tenants: []string{"t", "u"}, NothingMore: []bool{true},
	})
	wantCode(t, err, connect.CodeInvalidArgument, "nothing_more: needs one element for each tenant")
}

// A wrong secret is refused even with valid credentials of a client.
func TestWrongSecretIsRefused(t *testing.T) {
	for _, secret := range []string{"", clusterSecret} {
		h := serve(t, func(c *rpc.Config) { c.Cluster.Secret = secret })
		sent := headers{peers.SecretHeader: "wrong", "Authorization": "Bearer valid"}
		for _, w := range protocols() {
			options := slices.Concat(w.options,
				[]connect.ClientOption{connect.WithInterceptors(sent)})
			for method, err := range callOtherServices(t.Context(), w.http(t), h.url, options...) {
				if connect.CodeOf(err) != connect.CodeUnauthenticated {
					t.Errorf("%s: %s: %v", w.name, method, err)
				}
			}
		}
		for _, path := range []string{
			"/api/credits/check/o", "/api/authorize/o?userId=u", "/api/users/u", "/api/users/u/status",
			"/api/hierarchy/e", "/api/roles/r/permissions",
			"/api/configs/c", "/v1/tenants/t/entries/user/u",
		} {
			res, body := h.get(t, path, append(sent.list(), "X-Tenant-Id", "t")...)
			if res.StatusCode != http.StatusUnauthorized ||
				!strings.HasPrefix(body, `{"error":"not authenticated",`) {
				t.Errorf("%s: %d %s", path, res.StatusCode, body)
			}
		}
		if reads, changes := h.node.Reads(), h.node.Operations(); reads != nil || changes != nil {
			t.Error(reads, changes)
		}
	}
}

// No header makes a client's call look like a forwarded one.
func TestClientCannotPoseAsNode(t *testing.T) {
	bubble(t, 2, func(t *testing.T, ms *members) {
		ms.set("user", "u", fresh("the owner's"))
		ms.all[0].node.Set("acme", "user", "u", fresh("another's"))
		for name, value := range map[string]string{
			peers.NodeHeader: "n2", peers.SecretHeader: "", "Authorization": clusterSecret,
			"Cookie": peers.SecretHeader + "=" + clusterSecret, "Forwarded": "for=n2",
		} {
			res, body := ms.all[0].rest(t, "/v1/tenants/acme/entries/user/u", name, value)
			if body != "the owner's" || res.Header.Get("Tenantry-Node") != "n2" {
				t.Errorf("%s: %d %s", name, res.StatusCode, body)
			}
		}
	})
}

// A caller without access to a tenant does not reach its owner.
func TestCallIsAuthorizedBeforeForwarding(t *testing.T) {
	bubbleWith(t, 2, func(name string, c *rpc.Config) {
		if name == "n1" {
			c.Authenticate = only("other")
		}
	}, func(t *testing.T, ms *members) {
		ms.seed()
		_, err := ms.all[0].cache().Get(t.Context(), &tenantryv1.GetRequest{
			Tenant: "acme", Kind: "user", Key: "u1",
		})
		wantCode(t, err, connect.CodePermissionDenied, "")
		_, err = ms.all[0].cache().BatchGet(t.Context(), &tenantryv1.BatchGetRequest{
			Tenant: "acme", Items: []*tenantryv1.BatchGetItem{{Kind: "user", Key: "u1"}},
		})
		wantCode(t, err, connect.CodePermissionDenied, "")
		if res, body := ms.all[0].rest(t, "/api/users/u1"); res.StatusCode != http.StatusForbidden {
			t.Error(res.StatusCode, body)
		}
		if calls := ms.all[1].Requests(); calls != nil {
			t.Error(calls)
		}
	})
}

// Nodes with different secrets refuse each other's calls. Each reads the origin itself, and no
// log or error has a secret.
func TestNodesWithDifferentSecrets(t *testing.T) {
	const otherSecret = "the-secret-of-another-cluster"
	bubbleWith(t, 2, func(name string, c *rpc.Config) {
		if name == "n2" {
			c.Cluster.Secret = otherSecret
		}
	}, func(t *testing.T, ms *members) {
		ms.all[0].node.Set("acme", "user", "u", fresh("here"))
		ms.all[1].node.Set("acme", "user", "u", fresh("there"))
		for range 3 {
			if res := ms.all[0].get(t, &tenantryv1.GetRequest{
				Kind: "user", Key: "u",
			}); string(res.GetValue()) != "here" {
				t.Error(res)
			}
		}
		ms.all[0].node.Activate("acme")
		c := tenantryv1connect.NewClusterServiceClient(ms.all[0].http, ms.all[0].url)
		_, err := c.DropTenant(t.Context(), &tenantryv1.DropTenantRequest{Tenant: "acme"})
		e := wantCode(t, err, connect.CodeUnavailable, "node n2")
		for _, m := range ms.all {
			for _, secret := range []string{clusterSecret, otherSecret} {
				if strings.Contains(m.log.String(), secret) || strings.Contains(e.Message(), secret) {
					t.Error("a log or error has a secret")
				}
			}
		}
		log := ms.all[0].log.String()
		if n := strings.Count(log, "rejected the peer secret"); n != 1 {
			t.Errorf("logged %d times", n)
		}
		if operations := ms.all[1].node.Operations(); operations != nil {
			t.Error(operations)
		}
	})
}

// Reads through a node with real connections, over all protocols, while its owners stop.
func TestForwardingOverRealConnections(t *testing.T) {
	var owners []*harness
	for _, name := range []string{"n2", "n3"} {
		h := serve(t, func(c *rpc.Config) { c.Process.Name = name })
		h.node.Set("acme", "user", "u", fresh(name))
		owners = append(owners, h)
	}
	p := peers.New(handlertest.PeersConfig("n1", nil))
	runPeers(t, p)
	h := serve(t, func(c *rpc.Config) { c.Cluster.Peers = p })
	v := rpctest.View{}
	for i, name := range []string{"n2", "n3"} {
		v.Others = append(v.Others, shard.Peer{ID: name, Name: name, URL: owners[i].url})
	}
	h.node.SetView(v)
	h.node.Set("acme", "user", "u", fresh("n1"))
	try := func(t *testing.T, want string) {
		everyProtocol(t, h, func(t *testing.T, c tenantryv1connect.CacheServiceClient,
			_ tenantryv1connect.EntitlementServiceClient) {
			// While an owner stalls, the next node answers. No read may fail.
			req := &tenantryv1.GetRequest{Tenant: "acme", Kind: "user", Key: "u"}
			waitUntil(t, want+" answers", func() bool {
				res, err := c.Get(t.Context(), req)
				if err != nil || string(res.GetValue()) != res.GetFreshness().GetNode() {
					t.Fatal(res, err)
				}
				return string(res.GetValue()) == want
			})
			req.Key = "none"
			_, err := c.Get(t.Context(), req)
			wantCode(t, err, connect.CodeNotFound, "the origin has no")
		})
	}
	try(t, "n2")
	owners[0].stop()
	try(t, "n3")
	owners[1].stop()
	try(t, "n1")
}
