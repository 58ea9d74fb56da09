package origin

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// deployments answers each request with the deployment that was current when its connection opened.
type deployments struct {
	current atomic.Int64
	// Connections to deployments below vanished stay open and silent.
	vanished atomic.Int64
	open     atomic.Int64
	// together, unless it is nil, holds the first response of each connection to deployment 0.
	together *sync.WaitGroup
}

func (d *deployments) serve(c net.Conn) {
	d.open.Add(1)
	defer d.open.Add(-1)
	deployment, in := d.current.Load(), bufio.NewReader(c)
	for first := true; ; first = false {
		if _, err := http.ReadRequest(in); err != nil {
			return
		}
		if deployment < d.vanished.Load() {
			_, _ = io.Copy(io.Discard, in)
			return
		}
		if first && deployment == 0 && d.together != nil {
			d.together.Done()
			d.together.Wait()
		}
		fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\n{\"v\":%d}", deployment)
	}
}

func TestConnectionsRetire(t *testing.T) {
	for name, c := range map[string]struct {
		contradicted bool
		from, to     time.Duration
	}{
		"by age":                {false, 24 * time.Second, 30 * time.Second},
		"after a contradiction": {true, time.Second, time.Second},
	} {
		inBubble(t, Config{}, nil, func(t *testing.T, r *Reader, _ *memoryNetwork) {
			var d deployments
			r.transport.dialer.connect = func(context.Context, string, string) (net.Conn, error) {
				client, server := net.Pipe()
				go d.serve(server)
				return client, nil
			}
			began := time.Now()
			for {
				doc, err := r.Get(t.Context(), "a", role, "k", "")
				if err != nil || time.Since(began) > time.Minute {
					t.Fatalf("%s: %s, %v after %v", name, doc.Value, err, time.Since(began))
				}
				if string(doc.Value) == "1" {
					break
				}
				d.current.Store(1)
				if c.contradicted {
					r.Contradicted()
				}
				time.Sleep(100 * time.Millisecond)
			}
			synctest.Wait()
			if took := time.Since(began); took < c.from || took > c.to || d.open.Load() != 1 {
				t.Errorf("%s: moved after %v, with %d open connections", name, took, d.open.Load())
			}
		})
	}
}

func TestOneSilentTimeoutClosesAllConnections(t *testing.T) {
	t.Parallel()
	const idle = 40
	d := deployments{together: new(sync.WaitGroup)}
	d.together.Add(idle)
	r := newReader(t, Config{URL: "http://" + listen(t, d.serve), Timeout: time.Minute})
	r.transport.timeout = 100 * time.Millisecond
	// These requests bypass the guard, whose first limit is below 40.
	send := func(timeout time.Duration) error {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		req, _ := http.NewRequestWithContext(ctx, http.MethodGet, r.cfg.URL, nil)
		resp, err := r.sender.RoundTrip(req)
		if err == nil {
			discard(resp)
		}
		return err
	}
	var wg sync.WaitGroup
	for range idle {
		wg.Go(func() {
			if err := send(time.Minute); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()

	d.current.Store(1)
	d.vanished.Store(1)
	if send(time.Second) == nil {
		t.Fatal("the vanished machine has answered")
	}
	for range idle {
		if doc, err := r.Get(t.Context(), "a", role, "k", ""); string(doc.Value) != "1" {
			t.Fatalf("after the timeout: %s, %v", doc.Value, err)
		}
	}
}
