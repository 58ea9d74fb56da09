package overload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

// Whatever the answers take, each request leaves on time and has one outcome.
func TestLoadIsOpen(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rate := rapid.IntRange(1, 300).Draw(t, "rate")
		takes := time.Duration(rapid.IntRange(0, 3000).Draw(t, "ms")) * time.Millisecond
		rapid.SyncTest(t, func(t *rapid.T) {
			phases := []Phase{{float64(rate), 2 * time.Second}, {float64(2 * rate), time.Second}}
			result := offer(t.Context(), phases, time.Second, func(ctx context.Context) error {
				testbed.Sleep(ctx, takes)
				return ctx.Err()
			})
			outcome := Served
			if takes >= time.Second {
				outcome = TimedOut
			}
			for s, requests := range []int{rate, rate, 2 * rate} {
				var want Counts
				want[outcome] = requests
				from := time.Duration(s) * time.Second
				if got := result.Between(from, from+time.Second); got != want {
					t.Fatalf("second %d has %v, want %v", s, got, want)
				}
			}
		})
	})
}

func TestHealedAfter(t *testing.T) {
	for failsUntil, want := range map[time.Duration]float64{
		0: 0, time.Second: 0, 3450 * time.Millisecond: 1.4, 4150 * time.Millisecond: math.Inf(1),
	} {
		synctest.Test(t, func(t *testing.T) {
			begin := time.Now()
			phases := []Phase{{10, 5 * time.Second}}
			result := offer(t.Context(), phases, time.Second, func(context.Context) error {
				if time.Since(begin) < failsUntil {
					return io.EOF
				}
				return nil
			})
			if got := result.HealedAfter(2 * time.Second); got != want {
				t.Errorf("failures until %v: healed after %v s, want %v", failsUntil, got, want)
			}
		})
	}
}

func TestLateAnswersDoNotRaiseTheRateOfAPeak(t *testing.T) {
	r := &Result{length: 2 * time.Second}
	r.add(0, 900*time.Millisecond, Served, nil)
	r.add(900*time.Millisecond, 1100*time.Millisecond, Served, nil)
	if got := r.ServedRate(0, time.Second); got != 1 {
		t.Errorf("the first second has %v answers, want 1", got)
	}
}

func TestUnsentRequestsProveNoHealing(t *testing.T) {
	r := &Result{length: time.Second}
	r.add(0, 0, Unsent, errLate)
	if total := r.Total(); total.Lost() != 0 || total.SentPercent() != 0 {
		t.Errorf("%d are lost, and %v %% were sent, want none", total.Lost(), total.SentPercent())
	}
	if got := r.HealedAfter(0); !math.IsInf(got, 1) {
		t.Errorf("healed after %v s, want never", got)
	}
}

func TestOutcomes(t *testing.T) {
	for err, want := range map[error]Outcome{
		errors.New(`status 503: {"reason":"busy"}`):               Refused,
		errors.New("status 429: limit exceeded: 50 requests"):     Refused,
		&net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}:       Closed,
		&net.OpError{Op: "read", Err: syscall.ECONNRESET}:         Closed,
		errors.New("redis: connection pool timeout"):              TimedOut,
		errors.New(`status 503: {"reason":"origin_unavailable"}`): Failed,
		errStale:                            Failed,
		fmt.Errorf("dial: %w", errNoSocket): Unsent,
		&net.OpError{Op: "dial", Err: syscall.EADDRNOTAVAIL}: Unsent,
	} {
		if got := outcomeOf(err, false); got != want {
			t.Errorf("%v: %v, want %v", err, got, want)
		}
	}
}

func TestSocketsAreBounded(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	s := sockets{limit: 1}
	for range 2 {
		conn, err := s.dial(t.Context(), l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.dial(t.Context(), l.Addr().String()); !errors.Is(err, errNoSocket) {
			t.Errorf("a second dial returns %v, want %v", err, errNoSocket)
		}
		_ = conn.Close()
		_ = conn.Close() // frees no second place
	}
}
