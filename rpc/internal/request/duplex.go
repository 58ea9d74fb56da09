package request

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/rpc/server"
)

// silenceTimeout is the longest time between two requests of a stream.
const silenceTimeout = 30 * time.Second

var errSilent = &Error{
	Code: connect.CodeDeadlineExceeded, Message: "no request for 30s; send pings",
}

type bodyKey struct{}

// Duplex lets the streams of a service use [ReceiveAll].
func Duplex(path string, service http.Handler) (string, http.Handler) {
	return path, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		service.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), bodyKey{}, r.Body)))
	})
}

// ReceiveAll passes the requests of a stream to handle, until ctx ends, handle fails, or the client
// is silent for too long. It always returns an error, which suits [Stream.Produce].
func ReceiveAll[M any](ctx context.Context, receive func() (M, error),
	handle func(M) error) (err error) {
	defer Recover(func(panicked error) { err = panicked })
	body, _ := ctx.Value(bodyKey{}).(io.ReadCloser)
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	defer context.AfterFunc(ctx, func() { _ = body.Close() })() // interrupts receive
	silence := time.AfterFunc(silenceTimeout, func() { end(errSilent) })
	defer silence.Stop()
	for err == nil {
		server.NextMessage(body)
		var m M
		if m, err = receive(); err == nil {
			silence.Reset(silenceTimeout)
			err = handle(m)
		} else if errors.Is(err, io.EOF) {
			err = ErrStreamEnds
		}
	}
	return cmp.Or(context.Cause(ctx), err)
}
