package node_test

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/rpc/server/tlstest"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// encryptedStack is a node that needs no Redis. Two authorities have signed its certificates.
type encryptedStack struct {
	*stack

	cfg              *config.Config // change and reload it
	clients, cluster *tlstest.Authority
}

func newEncryptedStack(t *testing.T, configure func(*encryptedStack)) *encryptedStack {
	dir := t.TempDir()
	s := &encryptedStack{clients: tlstest.NewAuthority(dir), cluster: tlstest.NewAuthority(dir)}
	s.stack = newStack(t, redistest.New(t), patient, func(cfg *config.Config) {
		s.cfg = cfg
		configure(s)
	})
	return s
}

const secret = "the secret of the cluster"

// encryptClients sets tls.cert.
func (s *encryptedStack) encryptClients() {
	pair := s.clients.Issue("127.0.0.1")
	s.cfg.TLS.Cert, s.cfg.TLS.Key = config.File(pair.Cert), config.File(pair.Key)
}

// encryptNodes sets cluster.tls.
func (s *encryptedStack) encryptNodes() {
	s.cfg.Cluster.PeerSecret = secret
	s.cfg.Cluster.TLS = nodeTLS(s.cluster)
}

func nodeTLS(a *tlstest.Authority) config.ClusterTLS {
	pair := a.Issue(config.NodeName)
	return config.ClusterTLS{
		Cert: config.File(pair.Cert), Key: config.File(pair.Key), CA: config.File(a.File),
	}
}

// as returns the settings of a client that shows a certificate, even one that the server does not
// want. An empty name stands for the address of the server.
func (s *encryptedStack) as(trusted *tlstest.Authority, name string,
	pair tlstest.Pair) *tls.Config {
	shown := new(tls.Certificate)
	if pair.Cert != "" {
		loaded := pair.Load()
		shown = &loaded
	}
	return &tls.Config{
		RootCAs: trusted.Pool(), ServerName: name,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return shown, nil
		},
	}
}

// call sends a request on a new connection. It returns the status, or 0 if there is no answer.
func (s *encryptedStack) call(settings *tls.Config, method, url string,
	header ...string) (status int, body string) {
	s.Helper()
	req, err := http.NewRequestWithContext(s.Context(), method, url, strings.NewReader("{}"))
	if err != nil {
		s.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	tr := &http.Transport{TLSClientConfig: settings, DisableKeepAlives: true}
	res, err := tr.RoundTrip(req)
	if err != nil {
		return 0, err.Error()
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	return res.StatusCode, string(text)
}

func TestClientCertificates(t *testing.T) {
	s := newEncryptedStack(t, func(s *encryptedStack) {
		s.encryptClients()
		s.cfg.TLS.ClientCA = config.File(s.clients.File)
	})
	certificates := []tlstest.Pair{{}, s.clients.Issue("crm"), s.cluster.Issue("crm")}
	const ok, refused = http.StatusOK, 0
	for _, test := range []struct {
		auth       string
		rpc, admin [3]int // without a certificate, with one, and with one of another authority
	}{
		{"none", [3]int{ok, ok, ok}, [3]int{ok, ok, ok}},
		{"request", [3]int{ok, ok, refused}, [3]int{ok, ok, refused}},
		{"require", [3]int{refused, ok, refused}, [3]int{ok, ok, refused}},
		{"", [3]int{refused, ok, refused}, [3]int{ok, ok, refused}}, // auth.mode is none
	} {
		s.cfg.TLS.ClientAuth = test.auth
		if err := s.node.Reload(s.cfg); err != nil {
			t.Fatal(err)
		}
		for i, pair := range certificates {
			client := s.as(s.clients, "", pair)
			rpc, why := s.call(client, http.MethodPost,
				"https://"+s.node.RPC()+"/grpc.health.v1.Health/Check")
			admin, _ := s.call(client, http.MethodGet, "https://"+s.node.Admin()+"/healthz")
			if rpc != test.rpc[i] || admin != test.admin[i] {
				t.Errorf("client_auth %q, certificate %d: got %d and %d, want %d and %d (%s)", test.auth, i,
					rpc, admin, test.rpc[i], test.admin[i], why)
			}
		}
	}
}

func TestPlaintext(t *testing.T) {
	for name, test := range map[string]struct {
		configure     func(*encryptedStack)
		plain, secure int // status of a client
	}{
		"no certificate": {func(*encryptedStack) {}, http.StatusOK, 0},
		"tls":            {(*encryptedStack).encryptClients, http.StatusBadRequest, http.StatusOK},
		"cluster.tls":    {(*encryptedStack).encryptNodes, http.StatusOK, 0},
		"both": {func(s *encryptedStack) {
			s.encryptClients()
			s.encryptNodes()
		}, http.StatusBadRequest, http.StatusOK},
	} {
		t.Run(name, func(t *testing.T) {
			s := newEncryptedStack(t, test.configure)
			for _, url := range []string{
				s.node.RPC() + "/grpc.health.v1.Health/Check", s.node.Admin() + "/healthz",
			} {
				method := http.MethodPost
				if strings.HasSuffix(url, "healthz") {
					method = http.MethodGet
				}
				plain, body := s.call(nil, method, "http://"+url)
				secure, _ := s.call(s.as(s.clients, "", tlstest.Pair{}), method, "https://"+url)
				if plain != test.plain || secure != test.secure ||
					(plain == http.StatusBadRequest) != strings.Contains(body, "this port needs https") {
					t.Errorf("%s: got %d %s and %d, want %d and %d", url, plain, body, secure, test.plain,
						test.secure)
				}
			}
		})
	}
}

func TestPlaintextClientLearnsWhatToDo(t *testing.T) {
	s := newEncryptedStack(t, (*encryptedStack).encryptClients)
	_, err := newClient(t, "http://"+s.node.RPC()).Tenant(t.Context(), "123")
	if err == nil || !strings.Contains(err.Error(), "this port needs https") {
		t.Errorf("got %v", err)
	}
}

// Only a caller with the certificate and the secret of a node counts as a node.
func TestNodesShowCertificates(t *testing.T) {
	s := newEncryptedStack(t, func(s *encryptedStack) {
		s.encryptClients()
		s.encryptNodes()
	})
	node, client := s.cluster.Issue(config.NodeName), s.clients.Issue(config.NodeName)
	asNode := func(pair tlstest.Pair) *tls.Config { return s.as(s.cluster, config.NodeName, pair) }
	const ok, denied, refused = http.StatusOK, http.StatusUnauthorized, 0
	for name, test := range map[string]struct {
		settings *tls.Config // nil: plaintext
		secret   string
		want     int
	}{
		"node":                        {asNode(node), secret, ok},
		"node with a wrong secret":    {asNode(node), "x", denied},
		"node without a secret":       {asNode(node), "", denied},
		"no certificate":              {asNode(tlstest.Pair{}), secret, refused},
		"certificate of a client":     {asNode(client), secret, refused},
		"certificate of another name": {asNode(s.cluster.Issue("x")), secret, refused},
		"name of a client":            {s.as(s.clients, "", node), secret, denied},
		"plaintext":                   {nil, secret, denied},
	} {
		scheme := "https://"
		if test.settings == nil {
			scheme = "http://"
		}
		got, why := s.call(test.settings, http.MethodPost,
			scheme+s.node.RPC()+"/tenantry.v1.PeerService/Activity", peers.SecretHeader, test.secret)
		if got != test.want {
			t.Errorf("%s: got %d, want %d (%s)", name, got, test.want, why)
		}
	}
}

// dial returns the certificate that new connections get. The caller closes the connection.
func (s *encryptedStack) dial(settings *tls.Config) (*tls.Conn, *x509.Certificate) {
	s.Helper()
	c, err := tls.Dial("tcp", s.node.RPC(), settings)
	if err != nil {
		s.Fatal(err)
	}
	return c, c.ConnectionState().PeerCertificates[0]
}

func TestReloadReplacesCertificates(t *testing.T) {
	s := newEncryptedStack(t, (*encryptedStack).encryptClients)
	settings := s.as(s.clients, "", tlstest.Pair{})
	open, first := s.dial(settings)
	defer open.Close()

	s.encryptClients() // another certificate
	next := *s.cfg
	s.cfg.Origin.TLS.CA = s.cfg.TLS.Key // no certificate
	if err := s.node.Reload(s.cfg); err == nil || !strings.Contains(err.Error(), "origin.tls.ca") {
		t.Errorf("with a broken file: %v", err)
	}
	c, got := s.dial(settings)
	_ = c.Close()
	if !got.Equal(first) {
		t.Error("a broken file changed another certificate")
	}

	if err := s.node.Reload(&next); err != nil {
		t.Fatal(err)
	}
	c, got = s.dial(settings)
	_ = c.Close()
	if got.Equal(first) {
		t.Error("the certificate is the same after Reload")
	}
	const request = "GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
	if _, err := io.WriteString(open, request); err != nil {
		t.Error(err)
	}
	if answer, err := io.ReadAll(open); !strings.HasPrefix(string(answer), "HTTP/1.1 ") {
		t.Errorf("the open connection answers %q, %v", answer, err)
	}
}

// A client resumes its session after its certificate became necessary, or its authority unknown.
func TestResumedSessionsNeedACertificate(t *testing.T) {
	s := newEncryptedStack(t, (*encryptedStack).encryptClients)
	url := "https://" + s.node.RPC() + "/grpc.health.v1.Health/Check"
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		settings := s.as(s.clients, "", s.clients.Issue("crm"))
		settings.ClientSessionCache, settings.MaxVersion = tls.NewLRUClientSessionCache(8), version
		for _, test := range []struct {
			authority *tlstest.Authority // nil: no certificate
			want      int
		}{{nil, http.StatusOK}, {s.clients, http.StatusOK}, {s.cluster, 0}, {nil, http.StatusOK}} {
			s.cfg.TLS.ClientCA = ""
			if test.authority != nil {
				s.cfg.TLS.ClientCA = config.File(test.authority.File)
			}
			if err := s.node.Reload(s.cfg); err != nil {
				t.Fatal(err)
			}
			for range 2 {
				if got, why := s.call(settings, http.MethodPost, url); got != test.want {
					t.Errorf("%s: got %d, want %d (%s)", tls.VersionName(version), got, test.want, why)
				}
			}
		}
	}
}

func TestExpiryMetric(t *testing.T) {
	s := newEncryptedStack(t, (*encryptedStack).encryptNodes)
	value := s.metric(`tenantry_certificate_expiry_seconds{key="cluster.tls.cert"}`)
	if !strings.HasPrefix(value, "86") { // a day
		t.Errorf("got %s", value)
	}
}

// TestEncryptedRedis connects a node to a Redis that wants a client certificate. Then the authority
// changes.
func TestEncryptedRedis(t *testing.T) {
	dir, port := t.TempDir(), redistest.FreePort(t)
	first, second := tlstest.NewAuthority(dir), tlstest.NewAuthority(dir)
	pair := first.Issue("127.0.0.1")
	redis := redistest.Start(t, "--tls-port", port, "--tls-cert-file", pair.Cert, "--tls-key-file",
		pair.Key, "--tls-ca-cert-file", first.File)
	var cfg *config.Config
	s := newStack(t, redis, patient, func(c *config.Config) {
		cfg = c
		cfg.Redis.Addresses = []config.RedisAddress{config.RedisAddress("127.0.0.1:" + port)}
		own := first.Issue("node")
		cfg.Redis.TLS = config.RedisTLS{
			Enabled: true, CA: config.File(first.File), Cert: config.File(own.Cert),
			Key: config.File(own.Key),
		}
	})
	s.until("the node is ready", s.ready)

	cfg.Redis.TLS.CA = config.File(second.File)
	if err := s.node.Reload(cfg); err != nil {
		t.Fatal(err)
	}
	redis.Restart()
	s.until("the node refuses the certificate of Redis", func() bool {
		_, _, degraded := s.node.Readiness()
		return strings.Contains(strings.Join(degraded, ""), "signed by unknown authority")
	})
	both, err := os.ReadFile(first.File)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(second.File, both, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := s.node.Reload(cfg); err != nil {
		t.Fatal(err)
	}
	s.until("the node is ready again", s.ready)
}
