package client_test

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/rpc/rpctest"
	"github.com/tenantry/tenantry/rpc/server/tlstest"
)

// testNodes is a client with three nodes in memory.
type testNodes struct {
	*testing.T
	*client.Client
	network rpctest.Network
	hosts   [3]*rpctest.Host
}

func newTestNodes(t *testing.T) *testNodes {
	t.Helper()
	n := &testNodes{T: t}
	config := client.Config{Transport: &n.network}
	for i := range n.hosts {
		name := fmt.Sprint("n", i)
		n.hosts[i] = n.network.Serve(name, http.HandlerFunc(answerEmpty))
		config.Nodes = append(config.Nodes, "http://"+name+"/")
	}
	var err error
	if n.Client, err = client.New(config); err != nil {
		t.Fatal(err)
	}
	return n
}

// answerEmpty answers with an empty message.
func answerEmpty(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/proto")
}

// call makes 100 calls with a deadline. It returns the number of failures, and how many calls each
// node received.
func (n *testNodes) call() (failed int, received [3]int) {
	for range 100 {
		ctx, cancel := context.WithTimeout(n.Context(), 100*time.Millisecond)
		if _, err := n.Members(ctx); err != nil {
			failed++
		}
		cancel()
	}
	for i, h := range n.hosts {
		received[i] = len(h.Requests())
	}
	return failed, received
}

func TestCallsSpreadOverNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestNodes(t)
		if failed, received := n.call(); failed != 0 || min(received[0], received[1], received[2]) == 0 {
			t.Errorf("%d calls failed; the nodes received %v", failed, received)
		}
	})
}

func TestCallsAvoidNodes(t *testing.T) {
	for name, test := range map[string]struct {
		stop   func(*rpctest.Host)
		failed int // calls until the client avoids the node
	}{
		"that refuse connections": {(*rpctest.Host).Kill, 0},
		"that do not answer":      {(*rpctest.Host).Freeze, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newTestNodes(t)
				test.stop(n.hosts[1])
				if failed, received := n.call(); failed != test.failed || received[1] != test.failed {
					t.Errorf("%d calls failed; the nodes received %v", failed, received)
				}
				time.Sleep(6 * time.Second)
				if failed, received := n.call(); failed != test.failed || received[1] != test.failed {
					t.Errorf("after 6 s, %d calls failed; the nodes received %v", failed, received)
				}
				n.hosts[1].Work(0)
				if _, received := n.call(); received[1] != 0 {
					t.Errorf("the avoided node received %d calls", received[1])
				}
				time.Sleep(6 * time.Second)
				if failed, received := n.call(); failed != 0 || received[1] < 2 {
					t.Errorf("after the end, %d calls failed; the nodes received %v", failed, received)
				}
			})
		})
	}
}

func TestAvoidedNodesAreTheLastResort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestNodes(t)
		for _, h := range n.hosts {
			h.Kill()
		}
		_, err := n.Members(t.Context())
		if !isUnavailable(err) || !strings.Contains(err.Error(), "connection refused") {
			t.Errorf("got %v", err)
		}
		n.hosts[2].Work(0)
		if failed, received := n.call(); failed != 0 || received[2] != 100 {
			t.Errorf("%d calls failed; the nodes received %v", failed, received)
		}
	})
}

// TestNoCallIsSentTwice breaks the connections while calls wait for their responses.
func TestNoCallIsSentTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestNodes(t)
		for _, h := range n.hosts {
			h.Work(time.Second)
		}
		time.AfterFunc(500*time.Millisecond, func() {
			for _, h := range n.hosts {
				h.Kill()
			}
		})
		if _, err := n.Members(t.Context()); !isUnavailable(err) {
			t.Errorf("got %v", err)
		}
		received := 0
		for _, h := range n.hosts {
			received += len(h.Requests())
		}
		if received != 1 {
			t.Errorf("the nodes received %d calls", received)
		}
	})
}

func TestToken(t *testing.T) {
	const secret = "tenantry_secret"
	var got []string
	redirectTo := ""
	server := func() *httptest.Server {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			got = append(got, r.Header.Get("Authorization"))
			w.Header().Set("Connection", "close") // on a used connection, a stall causes a repeat
			if redirectTo != "" {
				http.Redirect(w, r, redirectTo+r.URL.Path, http.StatusTemporaryRedirect)
				return
			}
			w.WriteHeader(http.StatusUnauthorized)
		}))
		t.Cleanup(s.Close)
		return s
	}
	node, other := server(), server()
	token, tokenErr := secret, error(nil)
	c, err := client.New(client.Config{
		Nodes: []string{node.URL},
		Token: func(context.Context) (string, error) { return token, tokenErr },
	})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	expect := func(want error, headers ...string) {
		t.Helper()
		_, err := c.Get(t.Context(), "t", "role", "r")
		if err == nil || want != nil && !errors.Is(err, want) || strings.Contains(err.Error(), secret) {
			t.Errorf("got %v, want %v", err, want)
		}
		if fmt.Sprint(got) != fmt.Sprint(headers) {
			t.Errorf("the nodes received %q, want %q", got, headers)
		}
		got = nil
	}
	expect(client.ErrUnauthenticated, "Bearer "+secret)
	expect(client.ErrDenied, "Bearer "+secret)
	redirectTo = other.URL
	expect(nil, "Bearer "+secret)
	redirectTo, token = "", ""
	expect(client.ErrUnauthenticated, "")
	token = secret + "\n"
	expect(client.ErrUnauthenticated, "Bearer "+secret)
	token = secret + "\nmore"
	expect(nil)
	tokenErr = errors.New("no such file")
	expect(tokenErr)
}

func TestTLS(t *testing.T) {
	s := httptest.NewTLSServer(http.HandlerFunc(answerEmpty))
	defer s.Close()
	authority := s.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
	for _, test := range []struct {
		url      string
		settings *tls.Config
		want     string // part of the error
		invalid  bool
	}{
		{s.URL, &tls.Config{RootCAs: authority}, "", false},
		{s.URL, nil, "certificate", false},
		{strings.Replace(s.URL, "https", "http", 1), nil, "needs TLS; use an https URL", true},
	} {
		c, err := client.New(client.Config{Nodes: []string{test.url}, TLS: test.settings})
		if err != nil {
			t.Fatal(err)
		}
		_, err = c.Members(t.Context())
		if test.want == "" && err != nil || test.want != "" && (isUnavailable(err) == test.invalid ||
			errors.Is(err, client.ErrInvalid) != test.invalid || !strings.Contains(err.Error(), test.want)) {
			t.Errorf("%s: got %v, want %q", test.url, err, test.want)
		}
		c.Close()
	}
}

func TestIntermediateAuthorityAndFinalDot(t *testing.T) {
	dir := t.TempDir()
	intermediate := tlstest.NewAuthority(dir).Sign(&x509.Certificate{
		Subject: pkix.Name{CommonName: "intermediate"}, IsCA: true, BasicConstraintsValid: true,
	}).Load()
	// The node shares the key of its issuer, which no verifier minds.
	template := &x509.Certificate{DNSNames: []string{"node.test"}, NotAfter: time.Now().Add(time.Hour)}
	leaf, err := x509.CreateCertificate(rand.Reader, template, intermediate.Leaf,
		intermediate.Leaf.PublicKey, intermediate.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	s := httptest.NewUnstartedServer(http.HandlerFunc(answerEmpty))
	s.TLS = &tls.Config{Certificates: []tls.Certificate{{
		Certificate: [][]byte{leaf, intermediate.Leaf.Raw}, PrivateKey: intermediate.PrivateKey,
	}}}
	s.StartTLS()
	defer s.Close()

	// ServerName stands in for the host of the URL, which would need DNS.
	settings := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "node.test."}
	settings.RootCAs.AddCert(intermediate.Leaf)
	c, err := client.New(client.Config{Nodes: []string{s.URL}, TLS: settings, Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Members(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestInvalidNodes(t *testing.T) {
	for _, urls := range [][]string{
		nil, {"http://n1", "n2:7070"}, {"ftp://n1"}, {"http://"}, {"http://n1?a=b"}, {"http://a:b@n1"},
	} {
		if _, err := client.New(client.Config{Nodes: urls}); err == nil {
			t.Errorf("%q: no error", urls)
		}
	}
}
