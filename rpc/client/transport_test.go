package client_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/rpc/handlertest"
	"github.com/tenantry/tenantry/rpc/rpctest"
	"github.com/tenantry/tenantry/shard"
)

func serve(t *testing.T, h http.Handler, secure, http2 bool) *httptest.Server {
	s := httptest.NewUnstartedServer(h)
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	if s.EnableHTTP2 = http2; http2 {
		s.Config.Protocols = allProtocols()
	}
	if secure {
		s.StartTLS()
	} else {
		s.Start()
	}
	t.Cleanup(s.Close)
	return s
}

func trusting(s *httptest.Server) *tls.Config {
	if s.TLS == nil {
		return nil
	}
	return &tls.Config{RootCAs: s.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs}
}

// readUntil repeats a read, which must never fail.
func readUntil(t *testing.T, c *client.Client, done func(client.Entry) bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	for {
		e, err := c.Get(ctx, "acme", "role", "rep")
		if err != nil {
			t.Fatal(err)
		}
		if done(e) {
			return
		}
	}
}

func TestErrorsNameTheAddressAndTheNextStep(t *testing.T) {
	node, config := liveNode(t, "n0")
	config.Authenticate = func(context.Context, http.Header) (*auth.Caller, error) {
		return nil, errors.New("no token")
	}
	h := rpc.NewHandler(config)
	plain, secure := serve(t, h, false, true).URL, serve(t, h, true, true).URL
	admin := adminOf(node, h)
	page := func(status int, format ...string) string {
		return serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if format != nil {
				w.Header()["Content-Type"] = format
			}
			w.WriteHeader(status)
			io.WriteString(w, "<html>Sign in</html>")
		}), false, true).URL
	}
	for url, want := range map[string]string{
		plain: "set Config.Token",
		serve(t, liveHandler(t), false, true).URL + "/api": "check the port and the path",
		secure: "authority in Config.TLS",
		strings.Replace(plain, "http", "https", 1):   "use an http URL",
		strings.Replace(secure, "https", "http", 1):  "use an https URL",
		serve(t, admin, false, true).URL:             `use its rpc port, "n0:7070"`,
		page(http.StatusOK, "application/xhtml+xml"): "HTML page with status 200; check",
		page(http.StatusOK, "application/json"):      "a page with status 200; check",
		page(http.StatusOK):                          "HTML page with status 200; check",
		page(http.StatusNotFound):                    "HTML page with status 404; check",
		page(http.StatusBadGateway):                  "HTML page with status 502; check",
	} {
		for _, near := range []client.NearCache{{}, everyTenant} {
			c := new(logBuffer).client(t,
				client.Config{Nodes: []string{url}, NearCache: near, Timeout: time.Minute})
			_, err := c.Get(t.Context(), "acme", "role", "rep")
			if c.Close(); err == nil || errors.Is(err, client.ErrNotFound) ||
				!strings.Contains(err.Error(), url) || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %s and %q", err, url, want)
			}
		}
	}
}

func adminOf(node rpc.Readiness, services http.Handler) http.Handler {
	config := handlertest.AdminConfig(node)
	config.RPCAddress = "n0:7070"
	config.Services = services
	return rpc.NewAdmin(config)
}

// A program without sessions keeps working at an admin port that admits it.
func TestAdminPortThatAnswers(t *testing.T) {
	node, _ := liveNode(t, "n0")
	url := serve(t, adminOf(node, liveHandler(t)), false, true).URL
	for _, sessions := range []bool{false, true} {
		c := new(logBuffer).client(t,
			client.Config{Nodes: []string{url}, Sessions: sessions, Timeout: time.Minute})
		_, err := c.Get(t.Context(), "acme", "role", "rep")
		refused := err != nil && strings.Contains(err.Error(), `use its rpc port, "n0:7070"`)
		if c.Close(); refused != sessions || !sessions && err != nil {
			t.Errorf("sessions %t: got %v", sessions, err)
		}
	}
}

func TestTokenMayEndWithANewline(t *testing.T) {
	live := liveHandler(t)
	node := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if got := r.Header.Get("Authorization"); got != "Bearer secret" {
			t.Errorf("%s has the authorization %q", r.URL.Path, got)
		}
		live.ServeHTTP(w, r)
	}), false, true)
	for _, token := range []string{"secret\n", "\ufeffsecret\r\n", "secret\n\r\n\n"} {
		function := func(context.Context) (string, error) { return token, nil }
		for name, config := range map[string]client.Config{
			"static":                 {Token: client.StaticToken(token)},
			"function":               {Token: function},
			"static with sessions":   {Token: client.StaticToken(token), Route: true},
			"function with sessions": {Token: function, Route: true},
		} {
			config.Nodes = []string{node.URL}
			c := new(logBuffer).client(t, config)
			_, err := c.Get(t.Context(), "acme", "role", "rep")
			if err != nil {
				t.Errorf("%s, %q: %v", name, token, err)
			}
		}
	}
}

func TestTokenWithALineBreak(t *testing.T) {
	c := new(logBuffer).client(t, client.Config{
		Nodes: []string{serve(t, liveHandler(t), false, true).URL},
		Token: client.StaticToken("secret\nmore"),
	})
	_, err := c.Get(t.Context(), "acme", "role", "rep")
	if err == nil || !strings.Contains(err.Error(), "line break") ||
		strings.Contains(err.Error(), "secret") {
		t.Errorf("got %v", err)
	}
}

func TestInvalidNodesAreNamedWithoutSecrets(t *testing.T) {
	for address, named := range map[string]bool{
		"redis://n1:7379": true, "grpc://n1": true, "n1:7070": true, "[::1]:7070": true,
		"tcp://n1:7070/": true, "redis://:secret@n1:7379": false, "http://n1?token=secret": false,
		"secret": false, "user:secret": false,
	} {
		_, err := client.New(client.Config{Nodes: []string{address}})
		if err == nil || strings.Contains(err.Error(), address) != named ||
			strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: got %v", address, err)
		}
	}
}

func TestServerWithoutHTTP2(t *testing.T) {
	for _, secure := range []bool{false, true} {
		var logged logBuffer
		others := goleak.IgnoreCurrent()
		node, stop := exampleNode()
		s := serve(t, node, secure, false)
		c := logged.client(t, client.Config{
			Nodes: []string{s.URL}, TLS: trusting(s), NearCache: everyTenant, Timeout: time.Minute,
		})
		readUntil(t, c, func(client.Entry) bool { return logged.String() != "" })
		logged.expectOneLine(t, "HTTP/2")
		c.Close()
		s.Close()
		stop()
		goleak.VerifyNone(t, others)
	}
}

// TestMembersOverTLS has a member whose certificate names the configured host, but not its address.
// The test's dialer maps both names to its own servers.
func TestMembersOverTLS(t *testing.T) {
	view := ringView(shard.Peer{Name: "n1", URL: "https://pod:1", ProcessID: "n1"})
	servers := map[string]*httptest.Server{}
	var stops []func()
	for address, name := range map[string]string{"example.com:443": "n0", "pod:1": "n1"} {
		node, stop := rpctest.StartNode()
		stops = append(stops, stop)
		seed(node)
		node.SetView(view)
		config := handlertest.Config(node, name)
		config.Process.ID = name
		config.Cluster.Epoch = view.Ring.Epoch
		servers[address] = serve(t, rpc.NewHandler(config), true, true)
	}
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	for _, stop := range stops { // a node may start its goroutines only now
		defer stop()
	}
	c := new(logBuffer).client(t, client.Config{
		Nodes: []string{"https://example.com"}, Route: true, Timeout: time.Minute,
		Transport: &http.Transport{
			TLSClientConfig: trusting(servers["pod:1"]),
			DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, network, servers[address].Listener.Addr().String())
			},
		},
	})
	defer c.Close()
	readUntil(t, c, func(e client.Entry) bool {
		a, _ := c.Permits(t.Context(), "acme", "leads.view", "ann")
		return e.Freshness.GetNode() == "n1" && a.Freshness.GetNode() == "n1"
	})
}

func TestLargeRequestsInASession(t *testing.T) {
	c := new(logBuffer).client(t, client.Config{
		Nodes: []string{serve(t, liveHandler(t), false, true).URL}, NearCache: everyTenant,
	})
	readUntil(t, c, func(e client.Entry) bool { return isNear(e.Freshness) })
	items := slices.Repeat([]client.Item{{Kind: "user", Key: strings.Repeat("k", 512)}}, 100)
	readUntil(t, c, func(client.Entry) bool { // a busy machine may make the client impatient
		calls := c.Stats().UnaryCalls
		results, _ := c.BatchGet(t.Context(), "acme", items...)
		return len(results) == len(items) && c.Stats().UnaryCalls == calls
	})
}

func TestInvalidConfig(t *testing.T) {
	for field, config := range map[string]client.Config{
		"Timeout":           {Timeout: -1},
		"NearCache.Bytes":   {NearCache: client.NearCache{Tenants: []string{"*"}, Bytes: -1}},
		"NearCache.Tenants": {NearCache: client.NearCache{Bytes: 1}},
		"Tenants[1]":        {NearCache: client.NearCache{Tenants: []string{"a", "b,c"}}},
	} {
		config.Nodes = []string{"http://n0"}
		if _, err := client.New(config); err == nil || !strings.Contains(err.Error(), field) {
			t.Errorf("%s: got %v", field, err)
		}
	}
}
