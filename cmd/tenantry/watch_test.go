package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
)

func TestWatchOfSilentNode(t *testing.T) {
	t.Parallel()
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

// falling is a node that falls silent after its first proof.
type falling struct {
	tenantryv1connect.UnimplementedCacheServiceHandler
}

func (falling) Watch(ctx context.Context, _ *tenantryv1.WatchRequest,
	stream *connect.ServerStream[tenantryv1.WatchResponse]) error {
	err := stream.Send(&tenantryv1.WatchResponse{
		What: &tenantryv1.WatchResponse_Proof_{Proof: &tenantryv1.WatchResponse_Proof{}},
	})
	<-ctx.Done()
	return err
}

func TestWatchWarnsOfSilence(t *testing.T) {
	t.Parallel()
	_, handler := tenantryv1connect.NewCacheServiceHandler(falling{})
	s := httptest.NewServer(handler)
	t.Cleanup(s.Close)
	watch := start(t, "watch", "123", "--server", s.URL, "--timeout", "10ms")
	until(t, "the command warns",
		func() bool { return strings.Contains(watch.errs.String(), "no proof from "+s.URL) })
}
