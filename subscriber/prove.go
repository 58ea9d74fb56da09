package subscriber

import (
	"context"
	"errors"
	"time"

	"golang.org/x/time/rate"
)

// [Subscriber.Prove] opens at most dialsPerSecond connections, after a burst.
const dialsPerSecond, dialBurst = 25, 10

var errSwitched = errors.New("the address may lead to another server now")

// Prove is [Subscriber.Fence] that also fails if the address of [ModeStandalone] leads to another
// master now. For that it opens a new connection, unless [Config.DialInterval] allows a delay, or
// new connections fail anyway. Calls share these connections.
func (s *Subscriber) Prove(ctx context.Context, conn int) error {
	start, attachment := time.Now(), s.conns[conn].current.Load()
	if attachment == nil {
		return ErrNotLive
	}
	link, hasOneAddress := attachment.link.(*endpointLink)
	lacksCheck := func() bool {
		return hasOneAddress && link.failure.Load() == nil && link.provesUntil().Before(start)
	}
	if lacksCheck() {
		if err := s.checkAddressAfter(ctx, start); err != nil {
			return err
		}
	}
	if err := s.Fence(ctx, conn); err != nil {
		return err
	}
	if lacksCheck() { // at the same server, its beat returns before the fence
		return errSwitched
	}
	return nil
}

// extraChecks paces the checks of the address between the regular ones.
type extraChecks struct {
	turn chan struct{} // capacity 1; it guards last
	pace *rate.Limiter
	last time.Time
}

func newExtraChecks() extraChecks {
	return extraChecks{turn: make(chan struct{}, 1), pace: rate.NewLimiter(dialsPerSecond, dialBurst)}
}

// checkAddressAfter checks the address, unless another call has done so after a time.
func (s *Subscriber) checkAddressAfter(ctx context.Context, t time.Time) error {
	checks := &s.extraChecks
	select {
	case checks.turn <- struct{}{}:
		defer func() { <-checks.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if checks.last.After(t) {
		return nil
	}
	if err := checks.pace.Wait(ctx); err != nil {
		return err
	}
	checks.last = time.Now()
	// A caller that leaves must not look like a server that refuses connections.
	s.checkAddress(context.WithoutCancel(ctx), s.cfg.firstCheckTimeout())
	return nil
}
