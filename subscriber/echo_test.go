package subscriber

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
)

func TestMissingBeatRaisesDoubt(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		time.Sleep(1500 * time.Millisecond)
		b.set(func() { b.dropBeats = true })
		time.Sleep(4 * time.Second)
		if r.count("doubt beat") != 1 {
			t.Errorf("calls %q, want one doubt", r.take())
		}
	})
}

// TestMissingBeatIsNoticedWithinProofTTL has a server that answers PINGs but delivers no messages.
// The PONGs keep proving, so the doubt must come before the last true proof expires.
func TestMissingBeatIsNoticedWithinProofTTL(t *testing.T) {
	for _, cfg := range []Config{
		{},
		{Heartbeat: 10 * time.Second, ProofTTL: 20 * time.Second},
		{Heartbeat: 100 * time.Millisecond, ProofTTL: 300 * time.Millisecond},
	} {
		for eighths := range 8 {
			bubble(t, cfg, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
				time.Sleep(3*s.cfg.Heartbeat + time.Duration(eighths)*s.cfg.Heartbeat/8)
				synctest.Wait()
				b.set(func() { b.dropBeats = true })
				time.Sleep(s.cfg.ProofTTL + maxWatchInterval + time.Millisecond)
				synctest.Wait()
				if r.count("doubt beat") < 1 {
					t.Errorf("heartbeat %v, failure %d/8 after a beat: no doubt in time", s.cfg.Heartbeat, eighths)
				}
			})
		}
	}
}

// TestFailedBeatsProveNothing has a server that answers PINGs, but is not the bus or accepts no
// beats.
func TestFailedBeatsProveNothing(t *testing.T) {
	for want, err := range map[Cause]error{
		CauseRole: fmt.Errorf("%w: a replica", ErrWrongServer), CauseBeat: context.DeadlineExceeded,
		CauseConnection: io.EOF,
	} {
		bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
			s.Follow("a")
			time.Sleep(1500 * time.Millisecond)
			r.take()
			b.set(func() { b.beatErr = err })
			time.Sleep(s.cfg.Heartbeat)
			r.expect(t, "doubt "+string(want))
			time.Sleep(time.Minute)
			r.expect(t)
			if st := s.Status()[0]; st.Live || !errors.Is(st.Err, err) || s.beats() != 0 {
				t.Errorf("%+v, beats %v", st, s.beats())
			}
			b.each(func(l *fakeLink) { t.Errorf("a wrong server got the commands %v", l.commands) })
			b.set(func() { b.beatErr = nil })
			time.Sleep(maxBackoff)
			r.expect(t, "confirmed a", "proof")
		})
	}
}

// TestBeatNeedsReply delays the reply to a beat that has returned. It is no proof before the server
// has said that it is the bus.
func TestBeatNeedsReply(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		synctest.Wait()
		r.take()
		b.set(func() { b.beatDelay = 500 * time.Millisecond })
		time.Sleep(1400 * time.Millisecond)
		r.expect(t)
		time.Sleep(200 * time.Millisecond)
		r.expect(t, "proof")
		b.set(func() { b.beatErr = ErrWrongServer })
		time.Sleep(s.cfg.Heartbeat)
		r.expect(t, "doubt role")
	})
}

// TestForbiddenBeats checks that PINGs give the proofs while the server does not permit beats, and
// that the subscriber notices when that begins and ends.
func TestForbiddenBeats(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		b.set(func() { b.forbidBeats = true })
		b.disconnect()
		time.Sleep(3 * time.Second)
		for range 3 {
			for _, forbidden := range []bool{true, false} {
				b.set(func() { b.forbidBeats = forbidden })
				time.Sleep(2 * s.cfg.Heartbeat)
				r.take()
				r.takeProofs()
				time.Sleep(10 * s.cfg.Heartbeat)
				r.expect(t, "proof")
				st, proofs := s.Status()[0], len(r.takeProofs())
				if !st.Live || (st.Weakness != nil) != forbidden || proofs < 10 ||
					(s.beats() == 0) != forbidden || (s.degraded() == 1) != forbidden {
					t.Errorf("forbidden %v: %+v, %d proofs", forbidden, st, proofs)
				}
				if err := s.Fence(t.Context(), 0); err != nil {
					t.Error(err)
				}
			}
		}
		b.set(func() { b.forbidBeats, b.dropPongs = true, true })
		time.Sleep(5 * time.Second)
		if r.count("doubt pong") == 0 {
			t.Errorf("calls %q, want a doubt", r.take())
		}
	})
}

// TestReplicaProvesThePast checks that the proofs of a replica end when its master was last heard.
func TestReplicaProvesThePast(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		for _, silence := range []time.Duration{time.Second, 4 * time.Second} {
			b.set(func() { b.server = serverState{replicated: true, silence: silence} })
			time.Sleep(5 * time.Second)
			proofs := r.takeProofs()
			if len(proofs) == 0 {
				t.Fatal("no proofs")
			}
			if got := time.Since(proofs[len(proofs)-1]); got < silence {
				t.Errorf("the newest proof is %v old, and the master was silent for %v", got, silence)
			}
			if st := s.Status()[0]; !st.Live || (st.Weakness != nil) != (silence > s.cfg.ProofTTL) {
				t.Errorf("%+v", st)
			}
			if err := s.Fence(t.Context(), 0); err != nil {
				t.Error(err)
			}
		}
	})
}

func TestUnknownTokensProveNothing(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		b.set(func() { b.dropBeats, b.dropPongs = true, true })
		time.Sleep(500 * time.Millisecond)
		r.take()
		for _, payload := range []string{"", "1", strings.Repeat("x", 1<<20), token()} {
			b.send(s.conns[0].current.Load().beatChannel, payload)
			b.each(func(l *fakeLink) { l.deliver(queued{kind: itemPong, payload: payload}) })
		}
		r.expect(t)
		if got := testutil.ToFloat64(s.metrics.ignored); got != 4 {
			t.Errorf("%v beats ignored, want 4", got)
		}
	})
}

func TestReplicatedIsDetectedPerAttachment(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, _ *recorder) {
		for _, want := range []bool{false, true, false} {
			b.set(func() { b.server.replicated = want })
			b.disconnect()
			time.Sleep(5 * time.Second)
			if st := s.Status()[0]; st.Replicated != want || !st.Live {
				t.Errorf("%+v, want replicated %v", st, want)
			}
		}
	})
}

func TestFenceWaitsForEarlierEvents(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		s.Follow("a")
		synctest.Wait()
		r.onEvent = func(*Event) { time.Sleep(100 * time.Millisecond) }
		for range 5 {
			b.send("crm:a:roles", simpleEvent)
		}
		r.take()
		start := time.Now()
		if err := s.Fence(t.Context(), 0); err != nil || time.Since(start) != 500*time.Millisecond {
			t.Errorf("%v after %v", err, time.Since(start))
		}
		if lines := r.take(); slices.Index(lines, "proof") < 5 {
			t.Errorf("calls %q, want five events before the proof", lines)
		}
	})
}

// TestFenceWaitsForMissingNumbers has a sequence number that is missing when the PING returns. The
// fence must not hold before the event has arrived or counts as lost.
func TestFenceWaitsForMissingNumbers(t *testing.T) {
	for _, test := range []struct {
		name string
		late bool
		took time.Duration
		gaps int
	}{
		{"late", true, 50 * time.Millisecond, 0},
		{"lost", false, reorderTime, 1},
	} {
		t.Run(test.name, func(t *testing.T) {
			bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
				s.Follow("a")
				time.Sleep(1100 * time.Millisecond)
				r.take()
				b.send("crm:a:roles", numbered("s", 1, "x"))
				b.send("crm:a:roles", numbered("s", 3, "z"))
				start := time.Now()
				if test.late {
					time.AfterFunc(test.took, func() { b.send("crm:a:roles", numbered("s", 2, "y")) })
				}
				err := s.Fence(t.Context(), 0)
				if err != nil || time.Since(start) != test.took {
					t.Errorf("%v after %v, want %v", err, time.Since(start), test.took)
				}
				if gaps := r.count("gap a roles"); gaps != test.gaps {
					t.Errorf("%d gaps, want %d", gaps, test.gaps)
				}
				if err := s.Fence(t.Context(), 0); err != nil || time.Since(start) != test.took {
					t.Errorf("the next fence: %v after %v", err, time.Since(start))
				}
			})
		})
	}
}

func TestFenceNeedsLiveConnection(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		expect := func(ctx context.Context, want error) {
			t.Helper()
			if err := s.Fence(ctx, 0); !errors.Is(err, want) {
				t.Errorf("%v, want %v", err, want)
			}
		}
		synctest.Wait()
		b.set(func() { b.dropBeats = true })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		expect(ctx, context.DeadlineExceeded)
		start := time.Now()
		expect(t.Context(), ErrNotLive)
		if took := time.Since(start); took > 4*time.Second {
			t.Errorf("the missing beat ended the fence after %v", took)
		}

		b.set(func() { b.dropBeats = false })
		time.Sleep(5 * time.Second)
		b.set(func() { b.dropBeats = true })
		var waiting sync.WaitGroup
		waiting.Go(func() { expect(t.Context(), ErrNotLive) })
		b.stop()
		waiting.Wait()
		expect(t.Context(), ErrNotLive)

		b.set(func() { b.dropBeats, b.refuseDials = false, false })
		time.Sleep(5 * time.Second)
		expect(t.Context(), nil)
	})
}

func TestFenceNeedsProof(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		b.stop()
		synctest.Wait() // the first attachment has ended
		b.set(func() { b.refuseDials, b.dropPongs, b.dropBeats = false, true, true })
		for s.conns[0].current.Load() == nil {
			time.Sleep(time.Millisecond)
		}
		start := time.Now()
		if err := s.Fence(t.Context(), 0); !errors.Is(err, ErrNotLive) || time.Since(start) != 0 {
			t.Errorf("%v after %v", err, time.Since(start))
		}
	})
}

func TestFenceHoldsAfterDoubtAboutDroppedEvents(t *testing.T) {
	bubble(t, Config{QueueEvents: 2}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		s.Follow("a")
		synctest.Wait()
		r.onEvent = func(*Event) { time.Sleep(10 * time.Millisecond) }
		for range 10 {
			b.send("crm:a:roles", simpleEvent)
		}
		r.take()
		if err := s.Fence(t.Context(), 0); err != nil {
			t.Error(err)
		}
		lines := r.take()
		if i := slices.Index(lines, "doubt overflow"); i < 2 || !slices.Contains(lines[i:], "proof") {
			t.Errorf("calls %q, want a doubt before the proof", lines)
		}
	})
}

func TestConcurrentFencesShareOneBeat(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		synctest.Wait()
		b.holdReplies()
		var waiting sync.WaitGroup
		for range 1000 {
			waiting.Go(func() {
				if err := s.Fence(t.Context(), 0); err != nil {
					t.Error(err)
				}
			})
		}
		synctest.Wait()
		if n := b.heldBeats(); n != 1 {
			t.Errorf("%d beats are pending, want 1", n)
		}
		b.releaseReplies()
		waiting.Wait()
	})
}

// TestFenceNeedsLaterBeat calls Fence while a beat is on its way. The server delivered it before
// the event, so it proves nothing to the new callers. They share the next beat.
func TestFenceNeedsLaterBeat(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		s.Follow("a")
		synctest.Wait()
		r.onEvent = func(*Event) { time.Sleep(100 * time.Millisecond) }
		b.holdReplies()
		start := time.Now()
		var waiting sync.WaitGroup
		fence := func(want time.Duration) {
			if err := s.Fence(t.Context(), 0); err != nil || time.Since(start) != want {
				t.Errorf("%v after %v, want %v", err, time.Since(start), want)
			}
		}
		waiting.Go(func() { fence(0) })
		synctest.Wait() // its beat is held
		b.set(func() {
			for l := range b.links {
				l.held = append(l.held, queued{channel: "crm:a:roles", payload: simpleEvent})
			}
		})
		for range 10 {
			waiting.Go(func() { fence(100 * time.Millisecond) })
		}
		synctest.Wait()
		b.releaseReplies()
		waiting.Wait()
	})
}

func TestAbandonedFencesLeaveNothingBehind(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		synctest.Wait()
		attachment := s.conns[0].current.Load()
		pending := func() int {
			attachment.beats.mu.Lock()
			defer attachment.beats.mu.Unlock()
			return len(attachment.beats.echoes)
		}
		b.holdReplies()
		for range 900 { // less than a heartbeat
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			if err := s.Fence(ctx, 0); !errors.Is(err, context.DeadlineExceeded) {
				t.Error(err)
			}
			cancel()
		}
		if n := pending(); n != 1 {
			t.Errorf("%d beats are pending, want 1", n)
		}
		b.releaseReplies()
		synctest.Wait()
		f := &attachment.fences
		if n := pending(); n != 0 || f.waiting.done != nil || f.next.done != nil {
			t.Errorf("%d beats and %+v are left", n, f)
		}
	})
}

func TestLostConnectionEndsFencesWhileHandlerIsBusy(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		s.Follow("a")
		synctest.Wait()
		release := make(chan struct{})
		r.onEvent = func(*Event) { <-release }
		b.send("crm:a:roles", simpleEvent)
		start := time.Now()
		var waiting sync.WaitGroup
		for range 1000 {
			waiting.Go(func() {
				if err := s.Fence(t.Context(), 0); !errors.Is(err, ErrNotLive) {
					t.Error(err)
				}
			})
		}
		b.stop()
		waiting.Wait()
		if err := s.Fence(t.Context(), 0); !errors.Is(err, ErrNotLive) || time.Since(start) != 0 {
			t.Errorf("%v after %v", err, time.Since(start))
		}
		close(release)
	})
}
