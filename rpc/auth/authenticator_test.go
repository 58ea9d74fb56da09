package auth

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
)

// keyServer serves the keys of an issuer to a node in a bubble.
type keyServer struct {
	t *testing.T

	mu       sync.Mutex
	issuer   *issuer // nil: the server is down
	redirect string
	requests int
	// lookupTime, unless it is nil, is the time after which each lookup fails.
	lookupTime atomic.Pointer[time.Duration]
}

func (s *keyServer) RoundTrip(req *http.Request) (*http.Response, error) {
	if takes := s.lookupTime.Load(); takes != nil {
		select {
		case <-time.After(*takes):
		case <-req.Context().Done():
		}
		return nil, &net.DNSError{Err: "server misbehaving", Name: req.Host, IsTemporary: true}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests++
	res := &http.Response{
		StatusCode: http.StatusOK, Header: http.Header{}, Body: http.NoBody, Request: req,
	}
	switch {
	case s.redirect != "" && !strings.HasSuffix(req.URL.Path, "/moved"):
		res.StatusCode = http.StatusFound
		res.Header.Set("Location", s.redirect)
	case s.issuer == nil:
		return nil, errors.New("connection refused")
	default:
		res.Body = io.NopCloser(bytes.NewReader(s.issuer.document(s.t)))
	}
	return res, nil
}

// serve changes the issuer and returns the number of requests since the last time.
func (s *keyServer) serve(i *issuer) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.requests
	s.issuer, s.requests = i, 0
	return n
}

type running struct {
	*Authenticator

	server *keyServer
	log    *logBuffer
}

// logBuffer is safe for concurrent use.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// inBubble runs an authenticator with the keys of a server.
func inBubble(t *testing.T, i *issuer, f func(*testing.T, running)) {
	synctest.Test(t, func(t *testing.T) {
		r := running{server: &keyServer{t: t, issuer: i}, log: new(logBuffer)}
		r.Authenticator = New(slog.New(slog.NewTextHandler(r.log, nil)), prometheus.NewRegistry())
		keys := KeysFrom("https://issuer/keys")
		keys.client.Transport = r.server
		r.Replace(NewJWT(jwtConfig(), keys).Authenticate, keys)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- r.Run(ctx) }()
		synctest.Wait()
		f(t, r)
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func (r *running) expect(t *testing.T, what string, header http.Header, want error) {
	t.Helper()
	if _, err := r.Authenticate(t.Context(), header); !errors.Is(err, want) {
		t.Errorf("%s: got %v, want %v", what, err, want)
	}
}

// Callers with a new key wait for it. Unknown keys cause no second request within the pause.
func TestNewKeyIsFetchedAtOnce(t *testing.T) {
	i, attacker := newIssuer(t), newIssuer(t)
	attacker.addAs("unknown", "EdDSA", attacker.private("EdDSA"))
	next := &issuer{keys: slices.Clone(i.keys), signers: maps.Clone(i.signers)}
	next.addAs("new", "ES256", attacker.private("ES256"))
	inBubble(t, i, func(t *testing.T, r running) {
		time.Sleep(refreshPause)
		r.server.serve(next)
		var calls sync.WaitGroup
		for range 10 {
			calls.Go(func() { r.expect(t, "new key", next.sign(t, "new", nil), nil) })
		}
		calls.Wait()
		r.expect(t, "old key", i.sign(t, "ES256", nil), nil)
		if n := r.server.serve(next); n != 1 {
			t.Errorf("%d requests for one new key", n)
		}
		start := time.Now()
		r.expect(t, "over the rate", attacker.sign(t, "unknown", nil), errUnknownKey)
		if took := time.Since(start); took != 0 {
			t.Errorf("waited %v", took)
		}
		for time.Since(start) < time.Minute {
			r.expect(t, "unknown key", attacker.sign(t, "unknown", nil), errUnknownKey)
			time.Sleep(100 * time.Millisecond)
		}
		if n := r.server.serve(next); n > int(time.Minute/refreshPause) {
			t.Errorf("%d requests in a minute", n)
		}
	})
}

func TestRemovedKeyGoes(t *testing.T) {
	before, after := newIssuer(t), newIssuer(t)
	inBubble(t, before, func(t *testing.T, r running) {
		header := before.sign(t, "ES256", nil)
		r.expect(t, "known key", header, nil)
		r.server.serve(after)
		time.Sleep(refreshInterval - time.Second)
		r.expect(t, "before the refresh", header, nil)
		time.Sleep(2 * time.Second)
		r.expect(t, "after the refresh", header, errBadSignature)
	})
}

func TestWithdrawnKeysAreLoggedAndReturn(t *testing.T) {
	i := newIssuer(t)
	inBubble(t, i, func(t *testing.T, r running) {
		token := i.sign(t, "ES256", nil)
		r.server.serve(&issuer{keys: i.keys[:0]})
		time.Sleep(2*refreshInterval + time.Second)
		r.expect(t, "withdrawn", token, errUnknownKey)
		if n := strings.Count(r.log.String(), "refusing all tokens"); n != 1 {
			t.Errorf("%d warnings", n)
		}
		r.server.serve(i)
		time.Sleep(refreshPause)
		r.expect(t, "published again", token, nil)
	})
}

func TestKeysStayWhileTheServerIsDown(t *testing.T) {
	i := newIssuer(t)
	inBubble(t, i, func(t *testing.T, r running) {
		r.server.serve(nil)
		time.Sleep(refreshInterval + 10*time.Minute)
		synctest.Wait()
		r.expect(t, "known key", i.sign(t, "ES256", nil), nil)
		if n := r.server.serve(i); n < 10 || n > int(10*time.Minute/refreshPause)+1 {
			t.Errorf("%d requests in 10 minutes", n)
		}
		if n := strings.Count(r.log.String(), "cannot get the keys"); n < 9 || n > 11 {
			t.Errorf("%d warnings in 10 minutes", n)
		}
		time.Sleep(refreshPause)
		synctest.Wait()
		if !strings.Contains(r.log.String(), "available again") {
			t.Error("the log does not say that it is over")
		}
		if n := testutil.ToFloat64(r.refresh.WithLabelValues("ok")); n != 2 {
			t.Errorf("counted %v successful requests", n)
		}
	})
}

func TestKeysStayWhileLookupsFail(t *testing.T) {
	for name, takes := range map[string]time.Duration{"at once": 0, "hanging": time.Hour} {
		t.Run(name, func(t *testing.T) {
			i := newIssuer(t)
			inBubble(t, i, func(t *testing.T, r running) {
				r.server.lookupTime.Store(&takes)
				token := i.sign(t, "ES256", nil)
				time.Sleep(refreshInterval + time.Minute)
				began := time.Now()
				r.expect(t, "known key", token, nil)
				if took := time.Since(began); took > 0 || !r.Ready() {
					t.Errorf("the call takes %v, and ready is %t", took, r.Ready())
				}
				if !strings.Contains(r.log.String(), "cannot get the keys") {
					t.Error("the log does not name the failure")
				}
			})
		})
	}
}

func TestNoKeysAtTheStart(t *testing.T) {
	i := newIssuer(t)
	inBubble(t, nil, func(t *testing.T, r running) {
		header := i.sign(t, "ES256", nil)
		r.expect(t, "token", header, ErrNoKeys)
		r.expect(t, "no token", nil, ErrMissing)
		if r.Ready() {
			t.Error("ready without keys")
		}
		r.server.serve(i)
		time.Sleep(refreshPause)
		synctest.Wait()
		r.expect(t, "token", header, nil)
		if !r.Ready() {
			t.Error("not ready")
		}
	})
}

func TestKeysFollowNoRedirectToAnotherHost(t *testing.T) {
	i := newIssuer(t)
	for location, want := range map[string]error{
		"https://issuer/moved": nil, "/moved": nil, "https://attacker/moved": ErrNoKeys,
		"http://issuer/moved": ErrNoKeys, "https://issuer:444/moved": ErrNoKeys,
		"https://issuer/circle": ErrNoKeys,
	} {
		synctest.Test(t, func(t *testing.T) {
			keys := KeysFrom("https://issuer/keys")
			keys.client.Transport = &keyServer{t: t, issuer: i, redirect: location}
			err := keys.Refresh(t.Context())
			_, got := NewJWT(jwtConfig(), keys).Authenticate(t.Context(), i.sign(t, "ES256", nil))
			if !errors.Is(got, want) || (err != nil) != (want != nil) {
				t.Errorf("%s: got %v, %v", location, got, err)
			}
		})
	}
}

func TestReplace(t *testing.T) {
	i := newIssuer(t)
	inBubble(t, i, func(t *testing.T, r running) {
		r.expect(t, "jwt", i.sign(t, "ES256", nil), nil)
		r.Replace(Anonymous, nil)
		r.expect(t, "none", nil, nil)
		r.Replace(NewTokens(nil).Authenticate, nil)
		r.expect(t, "tokens", i.sign(t, "ES256", nil), ErrUnknown)
		if n := testutil.ToFloat64(r.refused.WithLabelValues("unknown")); n != 1 {
			t.Errorf("counted %v refusals", n)
		}
		r.server.serve(i)
		time.Sleep(time.Hour)
		if n := r.server.serve(i); n != 0 {
			t.Errorf("%d requests for keys that nobody uses", n)
		}
	})
	if _, err := New(slog.New(slog.DiscardHandler), nil).Authenticate(t.Context(), nil); err == nil {
		t.Error("a new authenticator lets everybody in")
	}
}
