package outbox

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/subscriber"
)

// newPacedProver returns a prover without a database, whose attempts call try.
func newPacedProver(t *testing.T, try func(*prover) error) *prover {
	p := &prover{Follower: New(Config{ProofTTL: 3 * time.Second})}
	p.SetBus(new(fakeBus))
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		for t.Context().Err() == nil {
			start := p.proofs.begin()
			p.proofs.end(try(p))
			p.rest(t.Context(), start)
		}
	})
	return p
}

// flood calls Fence from many goroutines for a while, and returns how often it failed.
func flood(ctx context.Context, f *Follower, callers int, d time.Duration) int32 {
	var running sync.WaitGroup
	var failed atomic.Int32
	end := time.Now().Add(d)
	for range callers {
		running.Go(func() {
			for time.Now().Before(end) {
				if f.Fence(ctx, time.Now()) != nil {
					failed.Add(1)
					time.Sleep(time.Millisecond) // sleep: a caller pauses after a failure
				}
			}
		})
	}
	running.Wait()
	return failed.Load()
}

func expectFence(t *testing.T, p *prover, want error, wait time.Duration) {
	t.Helper()
	start := time.Now()
	if err := p.Fence(t.Context(), time.Now()); !errors.Is(err, want) || time.Since(start) != wait {
		t.Errorf("the fence returns %v after %v, want %v after %v", err, time.Since(start), want, wait)
	}
}

func TestPaceOfProofs(t *testing.T) {
	for took, want := range map[time.Duration]int32{time.Millisecond: 250, time.Second / 10: 50} {
		synctest.Test(t, func(t *testing.T) {
			var proofs atomic.Int32
			p := newPacedProver(t, func(*prover) error {
				time.Sleep(took)
				proofs.Add(1)
				return nil
			})
			time.Sleep(time.Minute + 3*took) // just after a regular proof

			for range 2 * 20 { // the proofs of a page
				expectFence(t, p, nil, took)
			}
			flood(t.Context(), p.Follower, 200, 20*time.Second) // uses up the burst
			proofs.Store(0)
			failed := flood(t.Context(), p.Follower, 200, 10*time.Second)
			if got := proofs.Load(); got < want-1 || got > want+1 || failed > 0 {
				t.Errorf("%d proofs of %v in 10 s, want %d; %d fences fail", got, took, want, failed)
			}
		})
	}
}

// The inputs of a decision share their arrival, and ask one after the other. A later request cannot
// use their proof: it may follow a commit that the proof has not seen.
func TestFenceJoinsOnlyAProofThatBeganAfterItsRequest(t *testing.T) {
	const took = 100 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		p := newPacedProver(t, func(*prover) error { time.Sleep(took); return nil })
		time.Sleep(time.Minute + 3*took) // just after a regular proof
		first := time.Now()
		arrival := first.Add(-time.Nanosecond)
		var waiting sync.WaitGroup
		ask := func(name string, arrival time.Time, want time.Duration) {
			waiting.Go(func() {
				if err := p.Fence(t.Context(), arrival); err != nil || time.Since(first) != want {
					t.Errorf("%s: got %v after %v, want %v", name, err, time.Since(first), want)
				}
			})
			time.Sleep(time.Millisecond)
		}
		ask("the first input", arrival, took)
		ask("the second input", arrival, took)
		ask("a later request", time.Now(), 2*took)
		time.Sleep(took)
		ask("a role, after the user", arrival, time.Since(first))
		waiting.Wait()
	})
}

func TestAwaitProofCausesNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPacedProver(t, func(*prover) error { return nil })
		start := time.Now()
		time.Sleep(time.Millisecond)
		if err := p.AwaitProof(t.Context(), time.Now()); err != nil || time.Since(start) != p.interval() {
			t.Errorf("got %v after %v, want the next regular proof", err, time.Since(start))
		}
	})
}

func TestAwaitProofWithALongTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &prover{Follower: New(Config{ProofTTL: time.Minute})}
		start := p.proofs.begin()
		p.proofs.end(nil)
		go func() {
			p.rest(t.Context(), start)
			p.proofs.begin()
			p.proofs.end(nil)
		}()
		time.Sleep(time.Second)
		if err := p.AwaitProof(t.Context(), start); err != nil || time.Since(start) != 2*time.Second {
			t.Errorf("got %v after %v, want an early proof", err, time.Since(start))
		}
	})
}

func TestAwaitSlowProof(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		takes, want time.Duration
		err         error
	}{{300 * ms, 1200 * ms, nil}, {time.Minute, 1250 * ms, errNoProof}} {
		synctest.Test(t, func(t *testing.T) {
			f := New(Config{ProofTTL: 3 * time.Second})
			f.proofs.begin()
			f.proofs.end(nil)
			time.Sleep(100 * ms)
			start := time.Now()
			time.AfterFunc(900*ms, func() { f.proofs.begin() })
			time.AfterFunc(900*ms+c.takes, func() { f.proofs.end(nil) })
			err := f.AwaitProof(t.Context(), time.Now())
			if !errors.Is(err, c.err) || time.Since(start) != c.want {
				t.Errorf("%v: got %v after %v", c, err, time.Since(start))
			}
		})
	}
}

func TestRegularProofs(t *testing.T) {
	for _, c := range []struct {
		relaxed, reliable bool
		last              error
		want              time.Duration
	}{
		{true, true, nil, time.Second},
		{true, false, nil, time.Second / 2},
		{true, true, errBehind, time.Second / 2},
		{false, true, nil, time.Second / 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			cfg := Config{ProofTTL: 3 * time.Second, Poll: RelaxedPoll, RelaxedProofs: c.relaxed}
			p := &prover{Follower: New(cfg)}
			p.since.reliable = c.reliable
			start := p.proofs.begin()
			p.proofs.end(c.last)
			p.rest(t.Context(), start)
			if got := time.Since(start); got != c.want {
				t.Errorf("%v: the next proof begins after %v", c, got)
			}
		})
	}
}

func TestProofTakesThePlaceOfAPoll(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct{ poll, round, fence, want time.Duration }{
		{RelaxedPoll, 100 * ms, time.Hour, 500 * ms},
		{RelaxedPoll, 400 * ms, time.Hour, 625 * ms},
		{RelaxedPoll, 400 * ms, 550 * ms, 550 * ms},
		{time.Second, 400 * ms, time.Hour, 500 * ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := &prover{Follower: New(Config{ProofTTL: 3 * time.Second, Poll: c.poll})}
			start := p.proofs.begin()
			p.proofs.end(nil)
			time.AfterFunc(c.round, func() { p.Rows(subscriber.RoundsTenant, `{"format":1}`) })
			time.AfterFunc(c.fence, func() { p.proofs.request(time.Now()) })
			p.rest(t.Context(), start)
			if got := time.Since(start); got != c.want {
				t.Errorf("%v: the next proof begins after %v", c, got)
			}
		})
	}
}

func TestFenceFailsFast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		results := make(chan error)
		defer close(results)
		p := newPacedProver(t, func(*prover) error { return <-results })
		expectFence(t, p, errNoProof, 0)
		results <- nil
		time.Sleep(p.interval() + setback + 1) // the next attempt hangs
		expectFence(t, p, errNoProof, 0)
		results <- nil
		time.Sleep(time.Millisecond)
		time.AfterFunc(time.Millisecond, func() { results <- errBehind })
		expectFence(t, p, errNoProof, time.Millisecond)
		expectFence(t, p, errNoProof, 0)
	})
}

func TestFenceCutsTheWaitForALostRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var isLost atomic.Bool
		p := newPacedProver(t, func(p *prover) error {
			p.since = p.busState()
			if isLost.Swap(false) && p.cameOverBus(t.Context(), position{Round: 1}) {
				t.Error("the round has come")
			}
			return nil
		})
		time.Sleep(time.Millisecond)
		isLost.Store(true)
		expectFence(t, p, nil, busPatience)
		isLost.Store(true)
		time.Sleep(p.interval() + 2*busPatience) // a regular proof waits for the round
		expectFence(t, p, nil, 0)
	})
}

// TestFloodOfFences has a real database, whose speed can only lower the number of proofs.
func TestFloodOfFences(t *testing.T) {
	t.Parallel()
	n := newTimedRig(t).node()
	var proofs atomic.Int32
	n.cfg.Prove = func(time.Time) { proofs.Add(1) }
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	start := time.Now()
	running.Go(func() { _ = n.Run(t.Context()) })
	flood(t.Context(), n.Follower, 1000, time.Second)
	got := proofs.Load()
	if limit := 3 + proofBurst + 25*time.Since(start).Seconds(); float64(got) > limit {
		t.Errorf("%d proofs, want at most %.0f", got, limit)
	}
}

func TestAwaitFirstAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPacedProver(t, func(*prover) error {
			time.Sleep(4 * time.Second)
			return errBehind
		})
		for _, want := range []time.Duration{3 * time.Second, time.Second, 0} {
			start := time.Now()
			p.AwaitFirstAttempt(t.Context())
			if got := time.Since(start); got != want {
				t.Errorf("the wait takes %v, want %v", got, want)
			}
		}
	})
}
