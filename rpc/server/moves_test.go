package server

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// mover is a server that moves its callers. The path /peer is exempt, and /stream sends a byte each
// second. The paths below /slow answer after 5 s.
type mover struct {
	*pipes

	isDraining, isCutOff, isPaused atomic.Bool
}

func withMover(t *testing.T, test func(t *testing.T, m *mover)) {
	synctest.Test(t, func(t *testing.T) {
		m := &mover{pipes: newPipes()}
		s := New(m.pipes, http.HandlerFunc(serveBytes), nil)
		s.MoveCallers(Moves{
			IsExempt:   func(r *http.Request) bool { return r.URL.Path == "/peer" },
			IsDraining: m.isDraining.Load, IsCutOff: m.isCutOff.Load, IsPaused: m.isPaused.Load,
		})
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { s.Run(ctx) })
		defer running.Wait()
		defer stop()
		test(t, m)
	})
}

var waysToAnswer = map[string]func(http.ResponseWriter){
	"nothing": func(http.ResponseWriter) {},
	"status":  func(w http.ResponseWriter) { w.WriteHeader(http.StatusNoContent) },
	"body":    func(w http.ResponseWriter) { io.WriteString(w, "{}") },
	"flush":   func(w http.ResponseWriter) { w.(http.Flusher).Flush() },
}

func serveBytes(w http.ResponseWriter, r *http.Request) {
	if way, isSlow := strings.CutPrefix(r.URL.Path, "/slow/"); isSlow {
		time.Sleep(5 * time.Second)
		waysToAnswer[way](w)
	}
	for r.URL.Path == "/stream" {
		w.Write([]byte{0})
		http.NewResponseController(w).Flush()
		select {
		case <-time.After(time.Second):
		case <-r.Context().Done():
			return
		}
	}
}

// stay sends a request each second on a new connection of HTTP/1.1. It returns the time until an
// answer has ended the connection, or the limit.
func (m *mover) stay(t *testing.T, path string, limit time.Duration) time.Duration {
	c := m.dial()
	defer c.Close()
	answers := bufio.NewReader(c)
	for began := time.Now(); time.Since(began) < limit; time.Sleep(time.Second) {
		io.WriteString(c, "GET "+path+" HTTP/1.1\r\nHost: x\r\n\r\n")
		res, err := http.ReadResponse(answers, nil)
		if err != nil {
			t.Errorf("after %v: %v", time.Since(began), err)
			break
		}
		res.Body.Close()
		if res.Close {
			return time.Since(began)
		}
	}
	return limit
}

// stays returns the sorted stays of 200 callers that connect together.
func (m *mover) stays(t *testing.T) []time.Duration {
	all := make([]time.Duration, 200)
	var callers sync.WaitGroup
	for i := range all {
		callers.Go(func() { all[i] = m.stay(t, "/", time.Hour) })
	}
	callers.Wait()
	slices.Sort(all)
	return all
}

func TestCallersMoveAtDifferentTimes(t *testing.T) {
	withMover(t, func(t *testing.T, m *mover) {
		time.Sleep(time.Hour) // the age of the server does not count
		all := m.stays(t)
		first, last := all[0], all[len(all)-1]
		if first < 30*time.Second || last > 50*time.Second || last-first < 15*time.Second {
			t.Errorf("callers stay for %v to %v, want 30s to 50s", first, last)
		}
	})
}

func TestCallersStayDuringAPause(t *testing.T) {
	withMover(t, func(t *testing.T, m *mover) {
		const pause = 3 * time.Minute
		m.isPaused.Store(true)
		time.AfterFunc(pause, func() { m.isPaused.Store(false) })
		all := m.stays(t)
		first, middle, last := all[0]-pause, all[len(all)/2]-pause, all[len(all)-1]-pause
		if first < 0 || middle < 5*time.Second || last > 50*time.Second {
			t.Errorf("after the pause, the first caller moves in %v, half in %v, and the last in %v",
				first, middle, last)
		}
	})
}

func TestDrainEndsEachConnection(t *testing.T) {
	withMover(t, func(t *testing.T, m *mover) {
		m.isPaused.Store(true)
		time.AfterFunc(2500*time.Millisecond, func() { m.isDraining.Store(true) })
		if got := m.stay(t, "/", time.Hour); got != 3*time.Second {
			t.Errorf("a kept connection ends after %v, want with the first answer of the drain", got)
		}
		if got := m.stay(t, "/", time.Hour); got != 0 {
			t.Errorf("a new connection ends after %v, want with its first answer", got)
		}
	})
}

func TestDrainEndsTheConnectionOfAnEarlierCall(t *testing.T) {
	for way := range waysToAnswer {
		t.Run(way, func(t *testing.T) {
			withMover(t, func(t *testing.T, m *mover) {
				time.AfterFunc(time.Second, func() { m.isDraining.Store(true) })
				if got := m.stay(t, "/slow/"+way, time.Hour); got != 5*time.Second {
					t.Errorf("the connection ends after %v, want with its first answer", got)
				}
			})
		})
	}
}

func TestExemptCallersStay(t *testing.T) {
	withMover(t, func(t *testing.T, m *mover) {
		time.AfterFunc(2*time.Minute, func() { m.isDraining.Store(true) })
		if got := m.stay(t, "/peer", 4*time.Minute); got != 4*time.Minute {
			t.Errorf("the connection ends after %v", got)
		}
	})
}

func TestStreamOutlastsItsMove(t *testing.T) {
	withMover(t, func(t *testing.T, m *mover) {
		m.isDraining.Store(true)
		c := m.dial()
		defer c.Close()
		io.WriteString(c, "GET /stream HTTP/1.1\r\nHost: x\r\n\r\n")
		res, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(res.Body, make([]byte, 300)); err != nil || !res.Close {
			t.Errorf("reading for five minutes: %v; ends its connection: %v", err, res.Close)
		}
	})
}

// In 59 s, a connection is due once. A stream goes on in each case.
func TestMovesInHTTP2(t *testing.T) {
	for _, c := range []struct {
		name, header        string
		isDraining          bool
		wantAsked, wantDial int
	}{
		{name: "the answer only asks", wantAsked: 1, wantDial: 1},
		{name: "another value", header: "false", wantAsked: 1, wantDial: 1},
		{name: "the caller prefers a GOAWAY", header: "true", wantDial: 2},
		{name: "a drain adds no GOAWAY", header: "true", isDraining: true, wantDial: 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			withMover(t, func(t *testing.T, m *mover) {
				m.isDraining.Store(c.isDraining)
				client, stop := m.client2()
				defer stop()
				stream := get(t, client, "/stream")
				defer stream.Body.Close()
				synctest.Wait() // net/http pools a new connection only after it has handed it out
				asked := 0
				for range 59 {
					req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://x/",
						strings.NewReader("{}"))
					req.Header.Set(reconnectHeader, c.header)
					res, err := client.Do(req)
					if err != nil {
						t.Fatal(err)
					}
					res.Body.Close()
					asked += len(res.Header.Values(reconnectHeader))
					time.Sleep(time.Second)
				}
				if dials := int(m.dials.Load()); asked != c.wantAsked || dials != c.wantDial {
					t.Errorf("%d answers ask, with %d connections; want %d and %d", asked, dials, c.wantAsked,
						c.wantDial)
				}
				if _, err := io.ReadFull(stream.Body, make([]byte, 300)); err != nil {
					t.Errorf("the stream ends: %v", err)
				}
			})
		})
	}
}
