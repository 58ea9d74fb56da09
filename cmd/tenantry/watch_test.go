package main

import (
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
)

func TestWatchOfSilentNode(t *testing.T) {
	var watches sync.WaitGroup
	for _, sendsHeaders := range []bool{false, true} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if sendsHeaders {
				w.Header().Set("Content-Type", r.Header.Get("Content-Type"))
				w.(http.Flusher).Flush()
			}
			<-t.Context().Done()
		}))
		t.Cleanup(s.Close)
		watches.Go(func() {
			tenantry("", "watch", "123", "--server", s.URL).expect(t, 3, "", "no answer from "+s.URL)
		})
	}
	watches.Wait()
}
