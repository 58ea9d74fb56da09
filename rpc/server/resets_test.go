package server

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

// A client that cancels most of its calls loses its connection.
func TestResetsAreLimited(t *testing.T) {
	inBubble(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/slow" {
			<-r.Context().Done()
		}
	}), func(t *testing.T, p *pipes) {
		c, stop := p.client2()
		defer stop()
		for i := range 2 * resetWindow {
			path := "/slow"
			if i < resetWindow && i%2 == 0 {
				path = "/"
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			req, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://x"+path, nil)
			if res, err := c.Do(req); err == nil {
				_ = res.Body.Close()
			}
			cancel()
			synctest.Wait()
			if i < 2*resetWindow-1 && p.dials.Load() != 1 {
				t.Fatalf("a new connection after %d calls", i)
			}
		}
		if _ = get(t, c, "/").Body.Close(); p.dials.Load() != 2 {
			t.Error("the connection stayed open")
		}
	})
}

// Nodes cancel calls whenever another owner has answered first.
func TestTrustedConnectionMayCancel(t *testing.T) {
	inBubble(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		Trust(r.Context())
		<-r.Context().Done()
	}), func(t *testing.T, p *pipes) {
		c, stop := p.client2()
		defer stop()
		for range resetWindow + 1 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			req, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://x/", nil)
			if res, err := c.Do(req); err == nil {
				_ = res.Body.Close()
			}
			cancel()
			synctest.Wait()
		}
		if p.dials.Load() != 1 {
			t.Errorf("%d connections", p.dials.Load())
		}
	})
}
