package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	connectrpc "connectrpc.com/connect"
	"google.golang.org/genproto/googleapis/rpc/errdetails"

	"github.com/tenantry/tenantry/rpc/client"
)

// site has nodes in memory, and a client with the default transport.
type site struct {
	*testing.T
	lib   *client.Client
	ports []*port
	// handlers replace the nodes, unless they are nil.
	handlers []atomic.Pointer[http.HandlerFunc]
}

func atSite(t *testing.T, size int, isHTTP2 bool, test func(*site)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &site{T: t, handlers: make([]atomic.Pointer[http.HandlerFunc], size)}
		byAddress := make(map[string]*port)
		var urls []string
		for i := range size {
			p := &port{conns: make(chan net.Conn)}
			s.ports = append(s.ports, p)
			byAddress[fmt.Sprintf("n%d:80", i)] = p
			urls = append(urls, fmt.Sprint("http://n", i))
			server := &http.Server{Protocols: allProtocols(), Handler: s.handler(i)}
			go server.Serve(p)
			defer server.Close()
		}
		transport := client.NewTransport(func(ctx context.Context, _, to string) (net.Conn, error) {
			return byAddress[to].connect(ctx)
		})
		if isHTTP2 {
			transport.Protocols = new(http.Protocols)
			transport.Protocols.SetUnencryptedHTTP2(true)
		}
		s.lib = new(logBuffer).client(t, client.Config{Nodes: urls, Transport: transport})
		defer time.Sleep(time.Minute) // for the last dials and requests
		test(s)
	})
}

func (s *site) handler(i int) http.HandlerFunc {
	node := siteNode(s.T)
	return func(w http.ResponseWriter, r *http.Request) {
		s.ports[i].requests.Add(1)
		if h := s.handlers[i].Load(); h != nil {
			(*h)(w, r)
		} else {
			node(w, r)
		}
	}
}

// siteNode is a healthy node whose lists are empty.
func siteNode(t *testing.T) http.HandlerFunc {
	mux := http.NewServeMux()
	mux.Handle("/", liveHandler(t))
	mux.HandleFunc("/tenantry.v1.KeyService/", answerEmpty)
	return mux.ServeHTTP
}

func (s *site) set(i int, h http.HandlerFunc) { s.handlers[i].Store(&h) }

func (s *site) requests() (sum int) {
	for _, p := range s.ports {
		sum += int(p.requests.Load())
	}
	return sum
}

// warm leaves a used connection to each node.
func (s *site) warm() {
	for _, p := range s.ports {
		for p.requests.Load() == 0 {
			if err := decide(s.Context(), s.lib); err != nil {
				s.Fatal(err)
			}
		}
	}
}

func decide(ctx context.Context, lib *client.Client) error {
	allowed, err := lib.Allowed(ctx, "acme", "leads.create", "ann")
	if err == nil && !allowed {
		return errors.New("denied")
	}
	return err
}

var readsAndDecisions = map[string]func(context.Context, *client.Client) error{
	"Allowed": decide,
	"Get": func(ctx context.Context, lib *client.Client) error {
		_, err := lib.Get(ctx, "acme", "role", "rep")
		return err
	},
	"BatchGet": func(ctx context.Context, lib *client.Client) error {
		_, err := lib.BatchGet(ctx, "acme", client.Item{Kind: "role", Key: "rep"})
		return err
	},
	"Keys": func(ctx context.Context, lib *client.Client) error {
		for _, err := range lib.Keys(ctx, "acme", "role") {
			return err
		}
		return nil
	},
	"Authorize": func(ctx context.Context, lib *client.Client) error {
		_, err := lib.WithCurrent().Authorize(ctx, "acme", "leads.create", "ann")
		return err
	},
	"AuthorizeMany": func(ctx context.Context, lib *client.Client) error {
		_, err := lib.AuthorizeMany(ctx, "acme", []string{"leads.create"}, "ann")
		return err
	},
	"CheckCredits": func(ctx context.Context, lib *client.Client) error {
		_, err := lib.CheckCredits(ctx, "acme", "leads.create", "ann")
		return err
	},
	"Require": func(ctx context.Context, lib *client.Client) error {
		identify := func(*http.Request) (string, string) { return "acme", "ann" }
		w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil)
		lib.Require("leads.create", identify)(http.HandlerFunc(answerEmpty)).ServeHTTP(w, r)
		if w.Code != http.StatusOK {
			return &client.UnavailableError{Err: errors.New(w.Body.String())}
		}
		return nil
	},
}

func freeze(_ http.ResponseWriter, r *http.Request) {
	io.Copy(io.Discard, r.Body)
	<-r.Context().Done()
}

func proxyError(status int) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no upstream", status) }
}

func unavailableFor(reason string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		err := connectrpc.NewError(connectrpc.CodeUnavailable, errors.New("not now"))
		detail, _ := connectrpc.NewErrorDetail(&errdetails.ErrorInfo{Reason: reason})
		err.AddDetail(detail)
		connectrpc.NewErrorWriter().Write(w, r, err)
	}
}

func slowNode(t *testing.T, delay time.Duration) http.HandlerFunc {
	node := siteNode(t)
	return func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(delay)
		node(w, r)
	}
}

func TestDefaultClientFailsOver(t *testing.T) {
	for fault, test := range map[string]struct {
		dial    string
		handler http.HandlerFunc
		within  time.Duration
	}{
		"refuses connections": {dial: "is refused"},
		"is a black hole":     {dial: "hangs", within: time.Second},
		"is frozen":           {handler: freeze, within: time.Second},
		"freezes in a response": {within: time.Second,
			handler: func(w http.ResponseWriter, r *http.Request) {
				answerEmpty(w, r)
				http.NewResponseController(w).Flush()
				freeze(w, r)
			}},
		"dies in a call": {
			handler: func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		},
		"has no owner":        {handler: unavailableFor("no_owner")},
		"is busy":             {handler: unavailableFor("busy")},
		"is a proxy with 502": {handler: proxyError(http.StatusBadGateway)},
		"is a proxy with 503": {handler: proxyError(http.StatusServiceUnavailable)},
		"is a proxy with 504": {handler: proxyError(http.StatusGatewayTimeout)},
	} {
		for _, way := range []struct{ isHTTP2, isKept bool }{{}, {false, true}, {true, true}} {
			t.Run(fmt.Sprintf("%s %+v", fault, way), func(t *testing.T) {
				for name, call := range readsAndDecisions {
					atSite(t, 2, way.isHTTP2, func(s *site) {
						bad := s.ports[0]
						if test.dial != "" {
							bad.dial.Store(new(dialFaults[test.dial]))
						} else {
							if way.isKept {
								s.warm()
							}
							s.set(0, test.handler)
						}
						contacts := func() int64 { return bad.dials.Load() + bad.requests.Load() }
						for before := contacts(); contacts() == before; {
							began := time.Now()
							if err := call(s.Context(), s.lib); err != nil || time.Since(began) > test.within {
								s.Fatalf("%s: got %v after %v", name, err, time.Since(began))
							}
						}
					})
				}
			})
		}
	}
}

func TestFrozenNodesCostNoCall(t *testing.T) {
	for frozen := 1; frozen <= 2; frozen++ {
		atSite(t, 3, false, func(s *site) {
			s.warm()
			for i := range frozen {
				s.set(i, freeze)
			}
			var calls sync.WaitGroup
			for range 300 { // far more than the budget has
				calls.Go(func() {
					if err := decide(s.Context(), s.lib); err != nil {
						s.Errorf("%d frozen nodes: %v", frozen, err)
					}
				})
				time.Sleep(time.Millisecond)
			}
			calls.Wait()
			began := time.Now()
			for range 20 {
				if err := decide(s.Context(), s.lib); err != nil || time.Since(began) > 0 {
					s.Fatalf("a later call got %v after %v", err, time.Since(began))
				}
			}
		})
	}
}

// Whichever node gets the first request takes 4.5 s.
func TestSlowNodeKeepsItsAnswer(t *testing.T) {
	for fault, others := range map[string]http.HandlerFunc{
		"frozen":           freeze,
		"behind a proxy":   proxyError(http.StatusBadGateway),
		"without origin":   unavailableFor("connect"),
		"just as slow":     nil,
		"short of workers": unavailableFor("busy"),
	} {
		atSite(t, 3, false, func(s *site) {
			slow := slowNode(s.T, 4500*time.Millisecond)
			for i := range s.ports {
				s.set(i, func(w http.ResponseWriter, r *http.Request) {
					if s.requests() == 1 || others == nil {
						slow(w, r)
					} else {
						others(w, r)
					}
				})
			}
			if err := decide(s.Context(), s.lib); err != nil || s.requests() > 3 {
				s.Errorf("the others are %s: got %v after %d requests", fault, err, s.requests())
			}
		})
	}
}

func TestSlowOriginGetsFewFurtherRequests(t *testing.T) {
	const total = 300
	for _, pause := range []time.Duration{time.Millisecond, 50 * time.Millisecond} {
		atSite(t, 3, false, func(s *site) {
			for i := range s.ports {
				s.set(i, slowNode(s.T, 4500*time.Millisecond))
			}
			var calls sync.WaitGroup
			for range total {
				calls.Go(func() {
					if err := decide(s.Context(), s.lib); err != nil {
						s.Error(err)
					}
				})
				time.Sleep(pause)
			}
			calls.Wait()
			if got := s.requests(); got > total*5/4 {
				s.Errorf("a call each %v: %d requests for %d calls", pause, got, total)
			}
		})
	}
}

// The first replica is slow, because it reads a change that the second has missed.
func TestHedgeWithAWeakAnswerWaits(t *testing.T) {
	for delay, want := range map[time.Duration]string{
		2 * time.Second: "FRESH false after 2s",
		time.Minute:     "PROVISIONAL true after 2.5s",
	} {
		withReplicas(t, func(rs *replicas) {
			rs.all[0].know("suspended")
			rs.all[0].host.Work(delay)
			rs.all[1].know("grace")
			lib := rs.client(2, client.Config{})
			var got string
			for len(rs.all[0].host.Requests()) == 0 {
				began := time.Now()
				a, _ := lib.Authorize(rs.Context(), "acme", "leads.create", "ann")
				got = fmt.Sprint(a.Freshness.GetState(), " ", a.Allowed, " after ", time.Since(began))
			}
			if got != want {
				rs.Errorf("got %s, want %s", got, want)
			}
		})
	}
}

func TestSingleAddressGetsASecondAttempt(t *testing.T) {
	atSite(t, 1, false, func(s *site) {
		s.set(0, func(w http.ResponseWriter, r *http.Request) {
			s.handlers[0].Store(nil)
			proxyError(http.StatusBadGateway)(w, r)
		})
		if err := decide(s.Context(), s.lib); err != nil {
			s.Error(err)
		}
	})
}

func TestDefaultTimeout(t *testing.T) {
	calls := maps.Clone(readsAndDecisions)
	calls["Drain"] = func(ctx context.Context, lib *client.Client) error {
		_, err := lib.Drain(ctx, "")
		return err
	}
	for name, call := range calls {
		for size := 1; size <= 2; size++ {
			atSite(t, size, false, func(s *site) {
				for i := range size {
					s.set(i, freeze)
				}
				for _, deadline := range []time.Duration{time.Hour, 2 * time.Second} {
					ctx, cancel := context.WithTimeout(s.Context(), deadline)
					if name == "BatchGet" && deadline == time.Hour { // it would wait for that hour
						ctx = s.Context()
					}
					began, want := time.Now(), min(deadline, 5*time.Second)
					err := call(ctx, s.lib)
					cancel()
					isRight := isUnavailable(err) || (want == deadline && errors.Is(err, ctx.Err()))
					if !isRight || time.Since(began) != want {
						s.Errorf("%s with a deadline of %v: %v after %v", name, deadline, err, time.Since(began))
					}
				}
				if name == "Drain" && s.requests() != 2 {
					s.Errorf("%d requests for two drains", s.requests())
				}
			})
		}
	}
}

func TestBatchMayUseALongerDeadline(t *testing.T) {
	inCluster(t, 1, nil, func(c *cluster) {
		c.hosts["n0"].Work(8 * time.Second)
		for timeout, wantsAnswer := range map[time.Duration]bool{0: true, 5 * time.Second: false} {
			ctx, cancel := context.WithTimeout(c.Context(), 10*time.Second)
			err := readsAndDecisions["BatchGet"](ctx, c.client(client.Config{Timeout: timeout}))
			cancel()
			if (err == nil) != wantsAnswer {
				c.Errorf("with the Timeout %v: got %v", timeout, err)
			}
		}
	})
}

func TestWatchTriesEachAddress(t *testing.T) {
	for _, fault := range []http.HandlerFunc{freeze, proxyError(http.StatusBadGateway)} {
		atSite(t, 2, false, func(s *site) {
			s.set(0, fault)
			for s.ports[0].requests.Load() == 0 {
				if err := firstOfWatch(s.Context(), s.lib); err != nil {
					s.Fatal(err)
				}
			}
		})
	}
}
