// Package wakeup wakes a goroutine after a change or a pause. It is internal to Tenantry, and may
// change in any release. All functions are safe for concurrent use.
package wakeup

import (
	"context"
	"time"
)

// Poke wakes the receiver of a channel with capacity 1. It never waits, so several pokes may arrive
// as one.
func Poke(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Sleep waits for d, or until ctx ends. It returns the error of ctx.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err()
}
