package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenantry/tenantry/rpc"
)

// secureNode is the rpc port of a node with TLS. It accepts the token "good" and a client
// certificate.
type secureNode struct {
	*httptest.Server

	ca, key string // files; the certificate of the node is also its authority
	calls   atomic.Int32
}

func newSecureNode(t *testing.T) *secureNode {
	t.Helper()
	n := &secureNode{}
	n.Server = httptest.NewUnstartedServer(n)
	n.TLS = &tls.Config{ClientAuth: tls.RequestClientCert, MinVersion: tls.VersionTLS12}
	n.StartTLS()
	t.Cleanup(n.Close)
	pair := n.TLS.Certificates[0]
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	text := func(kind string, data []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: data}))
	}
	n.ca = file(t, "ca.pem", text("CERTIFICATE", pair.Certificate[0]))
	n.key = file(t, "key.pem", text("PRIVATE KEY", key))
	return n
}

// ServeHTTP answers with an empty message or an error of Connect.
func (n *secureNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	n.calls.Add(1)
	refuse := func(status int, code string) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		_, _ = w.Write([]byte(`{"code":"` + code + `","message":"no access"}`))
	}
	switch token := r.Header.Get("Authorization"); {
	case token == "Bearer good", token == "" && len(r.TLS.PeerCertificates) > 0:
		w.Header().Set("Content-Type", "application/proto")
	case token == "Bearer weak":
		refuse(http.StatusForbidden, "permission_denied")
	default:
		refuse(http.StatusUnauthorized, "unauthenticated")
	}
}

func TestCommandsAuthenticate(t *testing.T) {
	t.Parallel()
	n := newSecureNode(t)
	const hint = "denied: no access; pass a token that allows this with --token-file, " +
		"or set TENANTRY_TOKEN"
	good := file(t, "token", "\ufeffgood\r\n")
	for _, test := range []struct {
		name, variable string
		args           []string
		status         int
		errs           string
	}{
		{"no token", "", nil, 2, hint},
		{"wrong token", "other", nil, 2, hint},
		{"weak token", "weak", nil, 2, hint},
		{"variable", "good", nil, 0, ""},
		{"file", "other", []string{"--token-file", good}, 0, ""},
		{"argument", "other", []string{"--token", "good"}, 0, ""},
		{"both", "", []string{"--token", "good", "--token-file", good}, 2, "token-file"},
		{"no such file", "", []string{"--token-file", good + ".none"}, 2, "no such file"},
		{"empty file", "", []string{"--token-file", file(t, "empty", "\n")}, 2, "is empty"},
		{"no token in the variable", "Bearer good", nil, 2, "begins with Bearer"},
		{"certificate", "", []string{"--cert", n.ca, "--key", n.key}, 0, ""},
		{"certificate without key", "", []string{"--cert", n.ca}, 2, "key"},
		{"wrong certificate", "", []string{"--cert", n.key, "--key", n.key}, 2, "does not work with"},
	} {
		t.Run(test.name, func(t *testing.T) {
			args := append([]string{"members", "--server", n.URL, "--ca", n.ca}, test.args...)
			got := variables{"TENANTRY_TOKEN=" + test.variable}.tenantry("", args...)
			got.expect(t, test.status, "", test.errs)
			if strings.Contains(got.errs, "good") {
				t.Errorf("the error shows the token: %s", got.errs)
			}
		})
	}
}

func TestCommandsNeedTheAuthorityOfTheNode(t *testing.T) {
	t.Parallel()
	n := newSecureNode(t)
	env := variables{"TENANTRY_TOKEN=good"}
	env.tenantry("", "members", "--server", n.URL).
		expect(t, 3, "", "name the authority of its certificate with --ca")
	env.tenantry("", "members", "--server", strings.TrimPrefix(n.URL, "https://")).
		expect(t, 2, "", " needs TLS; use an https URL")
	env = env.with("TENANTRY_CA=" + n.ca)
	env.tenantry("", "members", "--server", n.URL).expect(t, 0, "", "")
}

// TestAdminPortGetsNoTokenForAnotherHost calls an admin port that names an rpc port.
func TestAdminPortGetsNoTokenForAnotherHost(t *testing.T) {
	t.Parallel()
	n := newSecureNode(t)
	plain := httptest.NewServer(n)
	defer plain.Close()
	admin := func(rpcPort *httptest.Server) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(rpc.AddressHeader, rpcPort.Listener.Addr().String())
			w.WriteHeader(http.StatusNotFound)
		})
	}
	same := httptest.NewTLSServer(admin(n.Server))
	defer same.Close()
	tenantry("", "members", "--server", same.URL, "--ca", n.ca, "--token", "good").
		expect(t, 0, "", "is the admin port of a node, using its rpc port ")
	n.calls.Store(0)

	other := httptest.NewServer(admin(plain))
	defer other.Close()
	url := strings.Replace(other.URL, "127.0.0.1", "localhost", 1)
	tenantry("", "members", "--server", url, "--token", "good").
		expect(t, 2, "", "is the admin port of a node; pass its rpc port with --server "+plain.URL)
	if n.calls.Load() != 0 {
		t.Error("the other host received the token")
	}
}

func TestTimeoutFlagReachesTheLibrary(t *testing.T) {
	var left atomic.Int64 // milliseconds
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/DropTenant") {
			ms, _ := strconv.ParseInt(r.Header.Get("Connect-Timeout-Ms"), 10, 64)
			left.Store(ms)
		}
		w.Header().Set("Content-Type", "application/proto")
	}))
	defer s.Close()
	tenantry("", "invalidate", "123", "--all", "--server", s.URL, "--timeout", "1h").
		expect(t, 0, "not active", "")
	if got := time.Duration(left.Load()) * time.Millisecond; got < 30*time.Minute {
		t.Errorf("the call has %v, want about an hour", got)
	}
}
