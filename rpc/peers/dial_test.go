package peers

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestConnect(t *testing.T) {
	const never = time.Hour
	for name, test := range map[string]struct {
		takes        func(start time.Duration) time.Duration // of an attempt
		failure      error
		want         error
		within       time.Duration
		wantAccepted int64
	}{
		"a close node": {
			takes:  func(time.Duration) time.Duration { return time.Millisecond },
			within: time.Millisecond, wantAccepted: 1,
		},
		"a distant node sees one connection": {
			takes:  func(time.Duration) time.Duration { return 2 * attemptTimeout },
			within: 2 * attemptTimeout, wantAccepted: 1,
		},
		"a congested node has room for a moment": {
			takes: func(start time.Duration) time.Duration {
				if start >= 500*time.Millisecond && start < 500*time.Millisecond+2*pollInterval {
					return 0
				}
				return never
			},
			within: 500*time.Millisecond + 2*pollInterval, wantAccepted: 1,
		},
		"a dead process refuses": {
			takes:   func(time.Duration) time.Duration { return 0 },
			failure: syscall.ECONNREFUSED, want: syscall.ECONNREFUSED,
		},
		"a dead machine is silent": {
			takes: func(time.Duration) time.Duration { return never },
			want:  errDialTimeout, within: dialTimeout,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				var sockets, accepted atomic.Int64
				d := dialer{dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
					defer sockets.Add(-1)
					if n := sockets.Add(1); n > int64(attemptTimeout/pollInterval)+2 {
						t.Errorf("%d sockets", n)
					}
					sleep(ctx, test.takes(time.Since(began)))
					if err := errors.Join(ctx.Err(), test.failure); err != nil {
						return nil, err
					}
					accepted.Add(1)
					conn, _ := net.Pipe()
					return conn, nil
				}}
				_, err := d.connect(t.Context(), "o1:7070", shortDialPause)
				took := time.Since(began)
				if !errors.Is(err, test.want) || took > test.within || accepted.Load() != test.wantAccepted {
					t.Errorf("got %v after %v, with %d connections", err, took, accepted.Load())
				}
			})
		})
	}
}
