package peers

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/tenantry/tenantry/rpc/server/tlstest"
	"github.com/tenantry/tenantry/shard"
)

func TestRealConnections(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	c := newCluster(t, 1, func(cfg *Config) { cfg.Transport = nil })
	server := httptest.NewUnstartedServer(c.nodes[0])
	server.Config.Protocols = allProtocols()
	server.Start()
	defer server.Close()
	listen := func() net.Listener {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	refusing, silent := listen(), listen()
	_ = refusing.Close()
	defer silent.Close() // the kernel accepts connections, but nothing answers
	// A stall makes the good owner miss its deadline too. Each pass has new IDs, so that its reads
	// know nothing about the health of either owner.
	var owners []shard.Peer
	expectFailover := func(first net.Listener, reads int, within time.Duration) {
		for pass, end := 0, time.Now().Add(time.Minute); ; pass++ {
			url := "http://" + first.Addr().String()
			id := fmt.Sprint(url, "/", pass)
			owners = []shard.Peer{{ID: id, URL: url}, {ID: "good " + id, URL: server.URL}}
			start := time.Now()
			got := readAtOnce(c, owners, reads)
			took := time.Since(start)
			if got == "o1" && took < within {
				return
			}
			if took < minPatience || time.Now().After(end) {
				t.Fatalf("got %q after %v", got, took)
			}
		}
	}
	expectFailover(refusing, 1, minPatience)
	expectFailover(silent, 20, 10*time.Second)
	c.stop()
	got := answerText(c.Get(t.Context(), owners[1:], newRead()))
	if got != ErrNoOwner.Error() {
		t.Errorf("got %q after Run ended", got)
	}
}

// readAtOnce returns the different answers of n concurrent reads.
func readAtOnce(c *cluster, owners []shard.Peer, n int) string {
	ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
	defer cancel()
	answers := make([]string, n)
	var reads sync.WaitGroup
	for i := range answers {
		reads.Go(func() { answers[i] = answerText(c.Get(ctx, owners, newRead())) })
	}
	reads.Wait()
	slices.Sort(answers)
	return strings.Join(slices.Compact(answers), ", ")
}

// One node has a certificate of another authority. Every read fails, and the log says why once.
func TestRefusedCertificateIsLoggedOnce(t *testing.T) {
	dir := t.TempDir()
	cluster, other := tlstest.NewAuthority(dir), tlstest.NewAuthority(dir)
	for name, test := range map[string]struct{ server, client *tlstest.Authority }{
		"certificate signed by unknown authority": {other, cluster}, // this node refuses the other one
		"remote error: tls":                       {cluster, other},
	} {
		s := httptest.NewUnstartedServer(http.NotFoundHandler())
		s.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, 0)
		s.TLS = &tls.Config{
			Certificates: []tls.Certificate{test.server.Issue("node").Load()},
			ClientAuth:   tls.RequireAndVerifyClientCert, ClientCAs: cluster.Pool(),
		}
		s.EnableHTTP2 = true
		s.StartTLS()
		var log syncBuffer
		poll := time.Tick(10 * time.Millisecond)
		shown := test.client.Issue("node").Load()
		p := New(completed(Config{
			Self: "n1", Epoch: func() uint64 { return 1 }, Logger: slog.New(slog.NewTextHandler(&log, nil)),
			TLS: &tls.Config{
				RootCAs: cluster.Pool(), ServerName: "node",
				GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
					return &shown, nil
				},
			},
		}))
		// On a busy machine, the first handshakes may time out.
		for i := 0; i < 5 || i < 3000 && !strings.Contains(log.String(), "certificate refused"); i++ {
			_, err := p.Get(t.Context(), []shard.Peer{{ID: "n2", Name: "n2", URL: s.URL}}, newRead())
			if !errors.Is(err, ErrNoOwner) {
				t.Fatalf("%s: %v", name, err)
			}
			<-poll
		}
		p.close()
		s.Close()
		if lines := log.String(); strings.Count(lines, "certificate refused") != 1 ||
			!strings.Contains(lines, name) {
			t.Errorf("%s: the log is %q", name, lines)
		}
	}
}

// A connection for HTTP/2 must not spoil later ones for HTTP/1.1.
func TestProtocolsShareNoTLSSettings(t *testing.T) {
	for name, protocols := range map[string][]string{
		"new settings": nil,
		"settings that another transport has used": {"h2", "http/1.1"},
	} {
		t.Run(name, func(t *testing.T) {
			authority := tlstest.NewAuthority(t.TempDir())
			s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Protocol", r.Proto)
			}))
			s.EnableHTTP2 = true
			s.TLS = &tls.Config{
				Certificates: []tls.Certificate{authority.Issue("node").Load()},
				NextProtos:   []string{"h2", "http/1.1"},
			}
			s.StartTLS()
			defer s.Close()
			settings := &tls.Config{RootCAs: authority.Pool(), ServerName: "node", NextProtos: protocols}
			d := dialer{dial: new(net.Dialer).DialContext, tls: settings}
			connect := func(in lane, want string) {
				t.Helper()
				to := route{endpoint{"https", s.Listener.Addr().String()}, in}
				conn, err := d.open(t.Context(), to, time.Hour)
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
				res, err := (&http.Client{Transport: conn}).Get(s.URL)
				if err != nil {
					t.Fatal(err)
				}
				res.Body.Close()
				if got := res.Header.Get("Protocol"); got != want {
					t.Errorf("got %s, want %s", got, want)
				}
			}
			connect(callLane, "HTTP/2.0")
			connect(expressLane, "HTTP/1.1")
			if !slices.Equal(settings.NextProtos, protocols) {
				t.Errorf("the caller's settings now have the protocols %q", settings.NextProtos)
			}
		})
	}
}

// syncBuffer is a log that many goroutines write to.
type syncBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *syncBuffer) Write(text []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(text)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}
