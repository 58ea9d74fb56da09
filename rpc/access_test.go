package rpc_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/rpc/rpctest"
	"github.com/tenantry/tenantry/rpc/server"
	"github.com/tenantry/tenantry/shard"
)

// accessTokens are the tokens of the node in [TestAccess]. Each is its own name.
func accessTokens() *auth.Tokens {
	both := auth.ScopeRead | auth.ScopeAdmin
	all := []auth.Token{
		{Caller: auth.Caller{Tenants: patterns("*"), Scope: both, Name: "expired"}},
		{Caller: auth.Caller{Tenants: patterns("b", "acm", "acme-*"), Scope: both, Name: "other"}},
		{Caller: auth.Caller{Tenants: patterns("acme"), Scope: auth.ScopeRead, Name: "read"}},
		{Caller: auth.Caller{Tenants: patterns("ac*"), Scope: both, Name: "admin"}},
		{Caller: auth.Caller{Tenants: patterns("*"), Scope: both, Name: "operator"}},
		{Caller: auth.Caller{Tenants: patterns("acme"), Scope: auth.ScopeRead, Name: "app.example"}},
	}
	all[0].Expires = time.Now().Add(-time.Second)
	for i := range all {
		all[i].SHA256 = sha256.Sum256([]byte(all[i].Caller.Name))
	}
	return auth.NewTokens(all)
}

// accessCallers are the columns of the table, with the credentials of each caller. The certificate
// has the DNS name app.example.
func accessCallers() []struct {
	name string
	sent headers
} {
	token := func(name string) headers { return headers{"Authorization": "Bearer " + name} }
	forged := token("operator")
	forged[peers.SecretHeader], forged[peers.NodeHeader] = "forged", "n2"
	return []struct {
		name string
		sent headers
	}{
		{"none", nil}, {"expired", token("expired")}, {"other", token("other")}, {"read", token("read")},
		{"admin", token("admin")}, {"operator", token("operator")}, {"certificate", nil},
		{"peer", headers{peers.SecretHeader: clusterSecret, peers.NodeHeader: "n2"}}, {"forged", forged},
	}
}

// accessRules say which callers may call a method: + yes, 0 not authenticated, - no permission.
func accessRules() map[string]string {
	return map[string]string{
		//          none, expired, other, read, admin, operator, certificate, peer, forged
		"everybody": "+++++++++",
		"any token": "00++++++0",
		"read":      "00-+++++0",
		"admin":     "00--++-+0",
		"list":      "00+-++-+0", // a list with the caller's tenants
		"operator":  "00---+-+0", // admin for all tenants
		"nodes":     "0000000+0",
		"proxy":     "00-++++0+", // only Tenantry-Token and a certificate count
	}
}

// accessTable has a row for each method and REST route: its rule, and the code if the caller has
// permission but the call fails for another reason.
func accessTable() map[string]string {
	return map[string]string{
		"tenantry.v1.CacheService/Get":      "read",
		"tenantry.v1.CacheService/BatchGet": "read",
		"tenantry.v1.CacheService/Watch":    "read",

		"tenantry.v1.EntitlementService/CheckCredits":       "read",
		"tenantry.v1.EntitlementService/Authorize":          "read",
		"tenantry.v1.EntitlementService/GetRolePermissions": "read",
		"tenantry.v1.EntitlementService/GetUserStatus":      "read",
		"tenantry.v1.EntitlementService/GetUserProfile":     "read",
		"tenantry.v1.EntitlementService/GetHierarchy":       "read",
		"tenantry.v1.EntitlementService/GetConfig":          "read",

		"tenantry.v1.DecisionService/AuthorizeMany": "read",

		"tenantry.v1.KeyService/ListKeys": "read",

		"tenantry.v1.SessionService/Session":     "any token",
		"tenantry.v1.SessionService/Read":        "read",
		"tenantry.v1.FeedPeerService/Follow":     "nodes",
		"tenantry.v1.ListPeerService/AwaitLists": "nodes",

		"tenantry.v1.ClusterService/GetRing":         "read",
		"tenantry.v1.ClusterService/WatchRing":       "any token",
		"tenantry.v1.ClusterService/ListMembers":     "any token",
		"tenantry.v1.ClusterService/ListTenants":     "list",
		"tenantry.v1.ClusterService/GetTenant":       "read",
		"tenantry.v1.ClusterService/GetNode":         "any token",
		"tenantry.v1.ClusterService/GetHistory":      "any token",
		"tenantry.v1.ClusterService/InvalidateEntry": "admin",
		"tenantry.v1.ClusterService/DropTenant":      "admin",
		"tenantry.v1.ClusterService/Drain":           "operator",

		"tenantry.v1.AuditService/GetAudit":       "admin",
		"tenantry.v1.AuditService/AuditTenant":    "admin",
		"tenantry.v1.AuditService/CompareEntry":   "admin",
		"tenantry.v1.AuditService/InvalidateKind": "admin",

		"tenantry.v1.PeerService/Get":          "nodes",
		"tenantry.v1.PeerService/Peek":         "nodes",
		"tenantry.v1.PeerService/Activity":     "nodes",
		"tenantry.v1.PeerService/TenantStates": "nodes",
		"tenantry.v1.PeerService/Export":       "nodes",
		"tenantry.v1.PeerService/Tenants":      "nodes",
		"tenantry.v1.PeerService/Keys":         "nodes",

		"grpc.health.v1.Health/Check":                                   "everybody",
		"grpc.health.v1.Health/Watch":                                   "everybody",
		"grpc.reflection.v1.ServerReflection/ServerReflectionInfo":      "everybody",
		"grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": "everybody",

		"/api/credits/check/{operation}":            "read",
		"/api/authorize/{operation}":                "read",
		"/api/authorize":                            "read",
		"/api/users/{userId}":                       "read",
		"/api/users/{userId}/status":                "read",
		"/api/hierarchy/{entityId}":                 "read",
		"/api/roles/{roleId}/permissions":           "read",
		"/api/configs/{name}":                       "read",
		"/v1/tenants/{tenant}/entries/{kind}/{key}": "read",
		"/v1/tenants/{tenant}/watch":                "read",
		"/api/history/{path...}":                    "read",
		"/api/audit-logs/{path...}":                 "read",

		"/v1/tenants/{tenant}/access/v1/evaluation":              "read",
		"/v1/tenants/{tenant}/access/v1/evaluations":             "read",
		"/.well-known/authzen-configuration/v1/tenants/{tenant}": "everybody",
		"/v1/gateway": "proxy",
	}
}

// TestAccess calls every method as every caller over every protocol.
func TestAccess(t *testing.T) {
	s := newAccessServer(t)
	table, methods := accessTable(), s.methods(t)
	for method := range table {
		if !slices.Contains(methods, method) {
			t.Errorf("no method %s", method)
		}
	}
	for _, method := range methods {
		rule, code, fails := strings.Cut(table[method], ", ")
		allowed, ok := accessRules()[rule]
		if !ok {
			t.Errorf("%s has no row in the table", method)
			continue
		}
		if !fails {
			code = "ok"
		}
		for i, caller := range accessCallers() {
			want := map[byte]string{'+': code, '0': "unauthenticated", '-': "permission_denied"}[allowed[i]]
			for protocol, got := range s.call(t, method, caller.name, caller.sent) {
				if got != want {
					t.Errorf("%s as %s over %s: got %s, want %s", method, caller.name, protocol, got, want)
				}
			}
			if touched := s.touched(); want != code && touched {
				t.Errorf("%s as %s: the refused call reached the node", method, caller.name)
			}
		}
	}
}

type accessServer struct {
	*harness

	tenant, kind           string // that the calls are about
	proxy                  *fakeProxy
	plain, withCertificate *http.Client // HTTP/1.1 or HTTP/2
}

// newAccessServer serves a node with the tenant acme over TLS.
func newAccessServer(t *testing.T) *accessServer {
	s := &accessServer{tenant: "acme", kind: "role"}
	s.proxy = &fakeProxy{closed: make(chan struct{}, 1000)}
	s.proxy.respond = func(context.Context) (*rpc.ProxyResponse, error) {
		return body(200, strings.NewReader("{}")), nil
	}
	var handler http.Handler
	s.harness = serve(t, func(c *rpc.Config) {
		c.Authenticate = accessTokens().Authenticate
		c.Proxy = s.proxy
		c.Process.Drain = func() {}
		routes, _ := rpc.NewRoutes([]rpc.Route{{Pattern: "/", Operation: "x", SkipCredits: true}})
		c.Gateway = func() *rpc.Gateway {
			return &rpc.Gateway{Proxy: "caddy", TenantHeader: "X-Tenant-Id", UserHeader: "U", Routes: routes}
		}
		handler = rpc.NewHandler(*c)
		c.Registerer = nil // the first handler has it
	})
	seedAccess(t, s.node)
	certificate, pool := selfSigned(t, "app.example")
	withState := func(w http.ResponseWriter, r *http.Request) {
		handler.ServeHTTP(w, r.WithContext(server.WithConnectionState(r.Context(), r.TLS)))
	}
	listener := httptest.NewUnstartedServer(http.HandlerFunc(withState))
	listener.EnableHTTP2 = true
	listener.TLS = &tls.Config{ClientAuth: tls.VerifyClientCertIfGiven, ClientCAs: pool}
	listener.StartTLS()
	t.Cleanup(listener.Close)
	s.url, s.plain = listener.URL, listener.Client()
	encrypted := s.plain.Transport.(*http.Transport).Clone()
	encrypted.TLSClientConfig.Certificates = []tls.Certificate{certificate}
	t.Cleanup(encrypted.CloseIdleConnections)
	s.withCertificate = &http.Client{Transport: encrypted}
	return s
}

func seedAccess(t *testing.T, n *rpctest.Node) {
	for kind, value := range map[string]string{
		"credit-config": `{"cost":1}`, "user-status": `{"status":"active","roles":[]}`,
		"role": `{"permissions":[]}`, "config": `{"value":1}`, "user": `{}`, "hierarchy": `{}`,
		"credit-balance": `{"availableCredits":1}`,
	} {
		n.Set("acme", kind, "x", fresh(value))
	}
	n.Activate("acme")
	n.OnWatch = sendAll(&shard.Update{Proven: true}) // so that each call ends
	rings, members := newRings(t, 1)
	n.SetView(rpctest.View{Ring: rings[0], Members: members, Owns: func(string) bool { return true }})
}

// selfSigned returns a certificate that is its own authority.
func selfSigned(t *testing.T, name string) (tls.Certificate, *x509.CertPool) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), DNSNames: []string{"unknown.example", name},
		NotAfter: time.Now().Add(time.Hour), ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(leaf)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, pool
}

// methods returns the methods and REST routes that the handler serves, and those that a service
// descriptor has. The metrics have a label for each of the former from the start.
func (s *accessServer) methods(t *testing.T) (all []string) {
	families, err := s.registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() != "tenantry_requests_total" {
			continue
		}
		for _, m := range f.GetMetric() {
			for _, label := range m.GetLabel() {
				if label.GetName() == "method" {
					all = append(all, label.GetValue())
				}
			}
		}
	}
	protoregistry.GlobalFiles.RangeFilesByPackage("tenantry.v1",
		func(file protoreflect.FileDescriptor) bool {
			for i := range file.Services().Len() {
				methods := file.Services().Get(i).Methods()
				for j := range methods.Len() {
					service, method := methods.Get(j).Parent().FullName(), methods.Get(j).Name()
					all = append(all, string(service)+"/"+string(method))
				}
			}
			return true
		})
	slices.Sort(all)
	return slices.Compact(all)
}

// touched reports whether a call has reached the node or the origin since the last time.
func (s *accessServer) touched() bool {
	n := s.node
	return len(n.Reads())+len(n.CachedReads())+len(n.Operations())+len(n.ReceivedActivity())+
		len(s.proxy.takeRequests()) > 0
}

// call returns the code of a call over each protocol.
func (s *accessServer) call(t *testing.T, method, caller string, sent headers) map[string]string {
	client := s.plain
	if caller == "certificate" {
		client = s.withCertificate
	}
	if strings.HasPrefix(method, "/") {
		res, _ := s.callREST(t, client, method, sent)
		code := map[int]string{200: "ok", 401: "unauthenticated", 403: "permission_denied"}
		if res.Header.Get("Tenantry-Reasons") == "operation_not_permitted" { // the gateway has decided
			res.StatusCode = http.StatusOK
		}
		return map[string]string{"REST": code[res.StatusCode]}
	}
	codes := map[string]string{}
	for protocol, options := range map[string][]connect.ClientOption{
		"Connect": nil, "gRPC": {connect.WithGRPC()}, "gRPC-Web": {connect.WithGRPCWeb()},
	} {
		options = append(options, connect.WithInterceptors(sent))
		c := connect.NewClient[emptypb.Empty, emptypb.Empty](client, s.url+"/"+method, options...)
		var err error
		if strings.HasSuffix(method, "SessionService/Read") {
			err = readInSession(t.Context(), client, s.url, s.tenant, "x", options...)
		} else {
			err = s.callMethod(t, c, method)
		}
		codes[protocol] = "ok"
		if err != nil {
			codes[protocol] = connect.CodeOf(err).String()
		}
	}
	return codes
}

// callMethod calls a method and reads at most one response.
func (s *accessServer) callMethod(t *testing.T, c *connect.Client[emptypb.Empty, emptypb.Empty],
	method string) error {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	name := protoreflect.FullName(strings.ReplaceAll(method, "/", "."))
	descriptor, err := protoregistry.GlobalFiles.FindDescriptorByName(name)
	if err != nil { // reflection
		stream := c.CallBidiStream(ctx)
		_ = stream.CloseRequest()
		if _, err := stream.Receive(); !errors.Is(err, io.EOF) {
			return err
		}
		return nil
	}
	m := descriptor.(protoreflect.MethodDescriptor)
	request := connect.NewRequest(s.message(t, m.Input()))
	if !m.IsStreamingServer() {
		_, err := c.CallUnary(ctx, request)
		return err
	}
	stream, err := c.CallServerStream(ctx, request)
	if err == nil {
		stream.Receive()
		err = stream.Err()
	}
	return err
}

// message returns a request about the entry x, as unknown fields of an empty message.
func (s *accessServer) message(t *testing.T, m protoreflect.MessageDescriptor) *emptypb.Empty {
	kind, err := protoregistry.GlobalTypes.FindMessageByName(m.FullName())
	if err != nil {
		t.Fatal(err)
	}
	message := kind.New()
	for i := range m.Fields().Len() {
		switch field := m.Fields().Get(i); field.Name() {
		case "tenant":
			holder := message
			if field.Message() != nil { // a TenantActivity
				holder, field = message.Mutable(field).Message(), field.Message().Fields().ByName("tenant")
			}
			holder.Set(field, protoreflect.ValueOfString(s.tenant))
		case "activate":
			message.Set(field, protoreflect.ValueOfBool(true))
		case "kind":
			message.Set(field, protoreflect.ValueOfString(s.kind))
		case "operations":
			message.Mutable(field).List().Append(protoreflect.ValueOfString("x"))
		case "key", "operation", "user_id", "role_id", "entity_id", "name":
			message.Set(field, protoreflect.ValueOfString("x"))
		}
	}
	data, err := proto.Marshal(message.Interface())
	if err != nil {
		t.Fatal(err)
	}
	sent := new(emptypb.Empty)
	sent.ProtoReflect().SetUnknown(data)
	return sent
}

var variables = regexp.MustCompile(`{\w+(\.\.\.)?}`)

func (s *accessServer) callREST(t *testing.T, client *http.Client, route string,
	sent headers) (*http.Response, string) {
	path := strings.NewReplacer("{tenant}", s.tenant, "{kind}", s.kind).Replace(route)
	path = variables.ReplaceAllString(path, "x")
	if strings.HasPrefix(route, "/api/authorize/") {
		path += "?userId=x"
	}
	method, body := http.MethodGet, ""
	if route == "/api/authorize" {
		method, body = http.MethodPost, `{"userId":"x","operations":["x"]}`
	}
	if strings.Contains(route, "/access/") {
		method, body = http.MethodPost, objectOf(subject("x"), action("x"), lead)
	}
	list := append(sent.list(), "X-Tenant-Id", s.tenant)
	if route == "/v1/gateway" {
		list = append(list, "Tenantry-Token", sent["Authorization"], "U", "x",
			"X-Forwarded-Method", "GET", "X-Forwarded-Uri", "/")
	}
	res, text := s.sendBody(t, client, method, path, body, list...)
	refused := res.StatusCode == http.StatusUnauthorized
	if (res.Header.Get("WWW-Authenticate") == "Bearer") != refused {
		t.Errorf("%s: status %d with %v", route, res.StatusCode, res.Header)
	}
	return res, text
}

// TestForbiddenTenantsLookAlike compares the whole answers about a tenant that exists, and about
// tenants and kinds that do not.
func TestForbiddenTenantsLookAlike(t *testing.T) {
	s := newAccessServer(t)
	sent := headers{"Authorization": "Bearer other"}
	answer := func(method, tenant, kind string) string {
		s.tenant, s.kind = tenant, kind
		var text string
		if strings.HasPrefix(method, "/") {
			res, body := s.callREST(t, s.plain, method, sent)
			res.Header.Del("Date")
			text = fmt.Sprint(res.StatusCode, res.Header, body)
		} else {
			c := connect.NewClient[emptypb.Empty, emptypb.Empty](s.plain, s.url+"/"+method,
				connect.WithInterceptors(sent))
			text = fmt.Sprint(s.callMethod(t, c, method))
		}
		return strings.ReplaceAll(text, tenant, "TENANT")
	}
	for method, rule := range accessTable() {
		if rule != "read" && rule != "admin" {
			continue
		}
		want := answer(method, "acme", "role")
		for _, other := range [][2]string{{"none", "role"}, {"acme", "unknown"}} {
			if got := answer(method, other[0], other[1]); got != want {
				t.Errorf("%s %s:\ngot  %s\nwant %s", method, other, got, want)
			}
		}
	}
	if s.touched() {
		t.Error("a refused call reached the node")
	}
}

// TestBadCredentials expects the same answer for all, so that nobody learns why.
func TestBadCredentials(t *testing.T) {
	s := newAccessServer(t)
	const path = "/v1/tenants/acme/entries/role/x"
	res, _ := s.send(t, s.plain, http.MethodGet, path, "Authorization", "bearer read")
	if res.StatusCode != http.StatusOK {
		t.Fatal(res.StatusCode)
	}
	for name, request := range map[string][]string{
		"none": {path}, "empty": {path, "Authorization", ""},
		"two headers":          {path, "Authorization", "Bearer read", "Authorization", "Bearer read"},
		"another scheme":       {path, "Authorization", "Basic read"},
		"no scheme":            {path, "Authorization", "read"},
		"only a scheme":        {path, "Authorization", "Bearer "},
		"two tokens":           {path, "Authorization", "Bearer read, Bearer read"},
		"another header":       {path, "Token", "read", "Cookie", "Authorization=Bearer read"},
		"token in the query":   {path + "?access_token=read&token=read&Authorization=Bearer%20read"},
		"unknown":              {path, "Authorization", "Bearer nobody"},
		"expired":              {path, "Authorization", "Bearer expired"},
		"16 KiB":               {path, "Authorization", "Bearer " + strings.Repeat("x", 16<<10)},
		"hash instead of text": {path, "Authorization", "Bearer " + hashText("read")},
	} {
		res, text := s.send(t, s.plain, http.MethodGet, request[0], request[1:]...)
		if res.StatusCode != http.StatusUnauthorized ||
			text != `{"error":"not authenticated","reason":"unauthenticated"}` {
			t.Errorf("%s: got %d %s", name, res.StatusCode, text)
		}
	}
	if reads := s.node.Reads(); len(reads) != 1 {
		t.Errorf("%d calls reached the node, want only the valid one", len(reads))
	}
}

func hashText(token string) string {
	sum := sha256.Sum256([]byte(token))
	return hex.EncodeToString(sum[:])
}
