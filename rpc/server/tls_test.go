package server

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/rpc/server/tlstest"
)

// encrypted returns the settings of a server and of a client that trusts it.
func encrypted(t *testing.T) (server, client *tls.Config) {
	authority := tlstest.NewAuthority(t.TempDir())
	server = &tls.Config{
		Certificates: []tls.Certificate{authority.Issue("localhost").Load()},
		NextProtos:   []string{"h2", "http/1.1"},
	}
	client = &tls.Config{
		RootCAs: authority.Pool(), ServerName: "localhost", MinVersion: tls.VersionTLS10,
	}
	return server, client
}

// describe answers with the protocol of the request and the version of TLS.
func describe(w http.ResponseWriter, r *http.Request) {
	version := "plaintext"
	if s := ConnectionState(r.Context()); s != nil {
		version = tls.VersionName(s.Version)
	}
	_, _ = fmt.Fprint(w, r.Proto, " ", version)
}

func TestTLSAndPlaintextOnOnePort(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	settings, client := encrypted(t)
	s := New(l, http.HandlerFunc(describe), nil)
	s.AcceptTLS(settings)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- s.Run(ctx) }()
	defer func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}()
	for _, test := range []struct {
		scheme     string
		configure  func(*http.Protocols)
		maxVersion uint16
		want       string
	}{
		{"http", func(p *http.Protocols) { p.SetHTTP1(true) }, 0, "HTTP/1.1 plaintext"},
		{"http", func(p *http.Protocols) { p.SetUnencryptedHTTP2(true) }, 0, "HTTP/2.0 plaintext"},
		{"https", func(p *http.Protocols) { p.SetHTTP1(true) }, 0, "HTTP/1.1 TLS 1.3"},
		{"https", func(p *http.Protocols) { p.SetHTTP2(true) }, 0, "HTTP/2.0 TLS 1.3"},
		{"https", func(p *http.Protocols) { p.SetHTTP2(true) }, tls.VersionTLS12, "HTTP/2.0 TLS 1.2"},
		{"https", func(p *http.Protocols) { p.SetHTTP1(true) }, tls.VersionTLS11, ""},
	} {
		tr := &http.Transport{Protocols: new(http.Protocols), TLSClientConfig: client.Clone()}
		test.configure(tr.Protocols)
		tr.TLSClientConfig.MaxVersion = test.maxVersion
		got := ""
		res, err := (&http.Client{Transport: tr}).Get(test.scheme + "://" + l.Addr().String())
		if err == nil {
			body, _ := io.ReadAll(res.Body)
			_ = res.Body.Close()
			got = string(body)
		}
		if got != test.want {
			t.Errorf("got %q, want %q", got, test.want)
		}
		tr.CloseIdleConnections()
	}
}

// Callers that send nothing, or only the beginning of a handshake, delay nobody.
func TestSlowHandshakeTimesOut(t *testing.T) {
	for sent, want := range map[string]time.Duration{
		"": readHeaderTimeout, "\x16": readHeaderTimeout, "\x16\x03\x01\x01\x00": readHeaderTimeout,
	} {
		synctest.Test(t, func(t *testing.T) {
			settings, client := encrypted(t)
			p, stop := startInMemory(t, http.HandlerFunc(describe), settings)
			defer stop()
			slow := p.dial()
			defer slow.Close()
			start := time.Now()
			if _, err := io.WriteString(slow, sent); err != nil {
				t.Fatal(err)
			}

			dial := func(context.Context, string, string) (net.Conn, error) { return p.dial(), nil }
			tr := &http.Transport{TLSClientConfig: client, DialContext: dial}
			defer tr.CloseIdleConnections()
			res, err := (&http.Client{Transport: tr}).Get("https://localhost")
			if err != nil || time.Since(start) > 0 {
				t.Fatalf("another caller: %v after %v", err, time.Since(start))
			}
			_ = res.Body.Close()

			if _, err := io.ReadAll(slow); err != nil || time.Since(start) != want {
				t.Errorf("%q: closed after %v with %v, want %v", sent, time.Since(start), err, want)
			}
		})
	}
}

func TestFailedHandshakesAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPipes()
		settings, client := encrypted(t)
		settings.ClientAuth = tls.RequireAnyClientCert
		s := New(p, http.HandlerFunc(describe), nil)
		s.AcceptTLS(settings)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- s.Run(ctx) }()
		for want, certificates := range [][]tls.Certificate{settings.Certificates, nil} {
			client.Certificates = certificates
			c := tls.Client(p.dial(), client)
			_ = c.Handshake() // the client may succeed before the server refuses it
			_ = c.Close()
			synctest.Wait()
			if got := s.FailedHandshakes(); got != uint64(want) {
				t.Errorf("%d certificates: %d failed, want %d", len(certificates), got, want)
			}
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestStopClosesSilentConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		settings, _ := encrypted(t)
		p, stop := startInMemory(t, http.HandlerFunc(describe), settings)
		silent := p.dial()
		defer silent.Close()
		synctest.Wait()
		start := time.Now()
		stop()
		if took := time.Since(start); took > 0 {
			t.Errorf("took %v", took)
		}
	})
}

// abrupt is a connection that gives up the last message of TLS at once. A pipe has no buffer, so
// two ends that close together would wait 5 s for each other.
type abrupt struct{ net.Conn }

func (c abrupt) SetWriteDeadline(time.Time) error { return c.Conn.SetWriteDeadline(time.Now()) }

// A stopping server finishes its active calls, and waits for no connection without a request.
func TestStopClosesUnusedConnections(t *testing.T) {
	const callTime = time.Second
	slow := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(callTime) })
	for name, test := range map[string]struct {
		hasTLS bool
		url    string
		use    func(*http.Protocols, bool)
	}{
		"h1":                  {false, "http://x", (*http.Protocols).SetHTTP1},
		"h2c":                 {false, "http://x", (*http.Protocols).SetUnencryptedHTTP2},
		"h1 at a port of TLS": {true, "http://x", (*http.Protocols).SetHTTP1},
		"h1 over TLS":         {true, "https://x", (*http.Protocols).SetHTTP1},
		"h2 over TLS":         {true, "https://x", (*http.Protocols).SetHTTP2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				settings, client := encrypted(t)
				if !test.hasTLS {
					settings = nil
				}
				p, stop := startInMemory(t, slow, settings)
				silent := p.dial()
				defer silent.Close()
				if test.hasTLS {
					spare := tls.Client(p.dial(), client)
					defer spare.Close()
					go func() { _, _ = io.Copy(io.Discard, spare) }() // makes the handshake
				}
				tr := &http.Transport{Protocols: new(http.Protocols), TLSClientConfig: client.Clone()}
				tr.DialContext = func(context.Context, string, string) (net.Conn, error) {
					return abrupt{p.dial()}, nil
				}
				test.use(tr.Protocols, true)
				defer tr.CloseIdleConnections()
				called := make(chan error, 1)
				go func() {
					res, err := (&http.Client{Transport: tr}).Get(test.url)
					if err == nil {
						err = res.Body.Close()
					}
					called <- err
				}()
				synctest.Wait()

				start := time.Now()
				stop()
				if took := time.Since(start); took < callTime || took > 3*callTime {
					t.Errorf("the stop took %v", took)
				}
				if err := <-called; err != nil {
					t.Errorf("the active call failed: %v", err)
				}
			})
		})
	}
}

func TestSilentConnectionsCountWithinTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPipes()
		s := New(p, http.HandlerFunc(describe), nil)
		s.AcceptTLS(new(tls.Config))
		s.LimitConnections(1)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- s.Run(ctx) }()
		first, second := p.dial(), p.dial()
		defer second.Close()
		if n, err := first.Read(make([]byte, 1)); err == nil {
			t.Errorf("the first connection got %d bytes", n)
		}
		_, _ = io.WriteString(second, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
		if res, err := http.ReadResponse(bufio.NewReader(second), nil); err != nil {
			t.Error(err)
		} else {
			_ = res.Body.Close()
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// net/http clears the write deadline after each request. The next response has one anyway.
func TestSlowReaderOfTheSecondResponseTimesOut(t *testing.T) {
	var ended chan time.Duration // of the bubble
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/small" {
			return
		}
		start := time.Now()
		_, _ = w.Write(make([]byte, 60<<10))
		_, _ = w.Write(make([]byte, 60<<10))
		ended <- time.Since(start)
	})
	inBubble(t, handler, func(t *testing.T, p *pipes) {
		ended = make(chan time.Duration, 1)
		c := p.dial()
		defer c.Close()
		_, _ = io.WriteString(c, "GET /small HTTP/1.1\r\nHost: x\r\n\r\n")
		res, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			t.Fatal(err)
		}
		_ = res.Body.Close()
		_, _ = io.WriteString(c, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
		select {
		case took := <-ended:
			if took > writeTimeout {
				t.Errorf("took %v", took)
			}
		case <-time.After(time.Hour):
			t.Error("no timeout")
		}
	})
}
