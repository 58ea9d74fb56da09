package node

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

const (
	trying    = "trying the changed kinds"
	keptKinds = "cannot reload the kinds"
)

// changeQuery reloads a node that needs a trial. It returns the number of finished reloads.
func (r *reloading) changeQuery(try func(context.Context) error) *atomic.Int32 {
	finished := new(atomic.Int32)
	r.reloadWith(func() {
		r.refuse = func() error {
			return &untriedError{inForce: r.running, try: try, finish: func() { finished.Add(1) }}
		}
	})
	return finished
}

func TestTrialRepeatsUntilItPasses(t *testing.T) {
	inReloader(t, func(r *reloading) {
		var isUp atomic.Bool
		port := 40000
		finished := r.changeQuery(func(context.Context) error {
			if isUp.Load() {
				return nil
			}
			port++
			return fmt.Errorf("read tcp 10.0.0.1:%d->10.0.0.2:5432: connection reset", port)
		})
		r.want(time.Minute, trying, keptKinds)
		r.write("token", "two")
		r.want(time.Minute, "/token]")
		r.wantMetrics(0, 1, 0)
		r.hups <- syscall.SIGHUP
		r.want(time.Minute, trying, keptKinds)
		if finished.Load() != 0 || r.kept == nil {
			r.Errorf("finished %d times, and /readyz says %v", finished.Load(), r.kept)
		}

		isUp.Store(true)
		r.want(inForce, "configuration reloaded")
		r.wantMetrics(1, 2, 1)
		if finished.Load() != 1 || r.kept != nil {
			r.Errorf("finished %d times, and /readyz says %v", finished.Load(), r.kept)
		}
	})
}

func TestTrialLogsTimeoutsOnce(t *testing.T) {
	inReloader(t, func(r *reloading) {
		step := 0
		r.changeQuery(func(context.Context) error {
			step++
			return fmt.Errorf("step %d: %w", step, context.DeadlineExceeded)
		})
		r.want(time.Minute, trying, keptKinds)
	})
}

// The trial hangs, and passes just as the next file arrives.
func TestLaterFileVoidsTrial(t *testing.T) {
	for line, refuse := range map[string]func() error{
		"configuration reloaded":          nil,
		"cannot reload the configuration": func() error { return errors.New("invalid") },
	} {
		inReloader(t, func(r *reloading) {
			finished := r.changeQuery(func(ctx context.Context) error {
				<-ctx.Done()
				return nil
			})
			r.want(time.Minute, trying)
			if r.kept == nil {
				r.Error("/readyz does not say that the kinds wait")
			}
			r.reloadWith(func() { r.refuse = refuse })
			r.want(time.Minute, line)
			if finished.Load() != 0 || r.kept != nil {
				r.Errorf("finished %d times, and /readyz says %v", finished.Load(), r.kept)
			}
		})
	}
}
