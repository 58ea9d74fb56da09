package request

import (
	"context"
	"log/slog"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/rpc/auth"
)

// A check of the caller can outlast its stream. If it shared the header with the handler, a write
// of the handler during a read of the check would end the process.
func TestRecheckDoesNotShareTheHeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := http.Header{"Authorization": {"Bearer token"}}
		handlerDone, seen := make(chan struct{}), make(chan http.Header)
		refuseLate := func(_ context.Context, h http.Header) (*auth.Caller, error) {
			<-handlerDone
			seen <- h
			return nil, auth.ErrUnknown
		}
		m := NewMiddleware(refuseLate, "", nil, slog.New(slog.DiscardHandler))
		stream := Stream[int]{Produce: func(context.Context, func(int) error) error {
			time.Sleep(recheckInterval + time.Second)
			return nil
		}}

		header := want.Clone()
		if err := stream.Run(t.Context(), m, header, nil); err != nil {
			t.Error(err)
		}
		header[fromTable] = nil
		close(handlerDone)

		for _, reader := range []string{"the check", "the search for the stream's error"} {
			if diff := cmp.Diff(want, <-seen); diff != "" {
				t.Errorf("the header of %s (-want +got):\n%s", reader, diff)
			}
		}
	})
}
