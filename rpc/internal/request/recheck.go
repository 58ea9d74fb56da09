package request

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/tenantry/tenantry/rpc/auth"
)

// recheckInterval is the time between two checks of a caller that stays connected.
const recheckInterval = 5 * time.Second

// Recheck is for connections and streams, which can outlive the credentials of their caller. Until
// ctx ends, it identifies the caller of ctx again every few seconds, with the header of the call.
// It calls ended once if the caller is no longer known or has other permissions. Then the client
// should connect again. Recheck returns at once, and needs no goroutine between the checks.
//
// A check that has begun can outlast ctx, so nobody may change the header again.
func (m *Middleware) Recheck(ctx context.Context, header http.Header, ended func()) {
	// The context frees its timer when ctx ends, and with it the connection.
	due, cancel := context.WithTimeout(ctx, recheckInterval)
	context.AfterFunc(due, func() {
		cancel()
		if ctx.Err() != nil {
			return
		}
		now, err := m.Identify(ctx, header)
		if errors.Is(err, auth.ErrNoKeys) || // nobody can tell now
			err == nil && CallerFromContext(now).Equal(CallerFromContext(ctx)) {
			m.Recheck(ctx, header, ended)
			return
		}
		ended()
	})
}
