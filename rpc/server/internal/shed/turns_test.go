package shed

import (
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// withQueue returns a congestion with two processors, whose run queue the test sets.
func withQueue(isUrgent func([]byte) bool) (*Congestion, *atomic.Int64) {
	c, queue := New(isUrgent), new(atomic.Int64)
	c.turns.processors, c.turns.runnable = 2, func() int { return int(queue.Load()) }
	return c, queue
}

func TestReadsWaitOnlyBehindALongQueue(t *testing.T) {
	for name, tc := range map[string]struct {
		bytes, limit int
		congestion   time.Duration
	}{
		"large reads":                 {sampleBytes, maxRunnable, 0},
		"small reads":                 {1, calmRunnable, 0},
		"small reads in a congestion": {1, maxRunnable, time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			c, queue := withQueue(nil)
			c.end.Store(int64(tc.congestion))
			anyWaits := func() (waits bool) {
				for range 2 * sampleReads {
					waits = c.mustWait(tc.bytes) || waits
				}
				return waits
			}
			if queue.Store(2 * int64(tc.limit)); anyWaits() {
				t.Error("a read waits at the limit")
			}
			if queue.Add(1); !anyWaits() {
				t.Error("no read waits beyond the limit")
			}
		})
	}
}

func TestOrderOfTurns(t *testing.T) {
	for name, tc := range map[string]struct {
		waited []time.Duration
		want   []int
	}{
		"all in time":     {[]time.Duration{lateTurn - 1, 2, 1}, []int{0, 1, 2}},
		"one is late":     {[]time.Duration{lateTurn, 2, 1}, []int{2, 1, 0}},
		"one is too late": {[]time.Duration{lastTurn, lateTurn, 1}, []int{0, 2, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			queue, now := newTurns(), time.Now()
			for _, waited := range tc.waited {
				queue.waiting = append(queue.waiting, &turn{now.Add(-waited), 1, make(chan struct{})})
			}
			all := slices.Clone(queue.waiting)
			var got []int
			for range all {
				queue.handOut(1, now)
				for i, turn := range all {
					if !slices.Contains(queue.waiting, turn) && !slices.Contains(got, i) {
						got = append(got, i)
					}
				}
			}
			if !slices.Equal(got, tc.want) {
				t.Errorf("got %v, want %v", got, tc.want)
			}
		})
	}
}

// Whatever arrives while other work fills the run queue, callers get their share and no more. Each
// connection gets its turn, and the goroutine ends.
func TestTurnsKeepToTheirShare(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			const mostCalls = 100
			random := rand.New(rand.NewPCG(seed, 0))
			c, queue := withQueue(nil)
			queue.Store(1000)
			began, total := time.Now(), 0
			var started atomic.Int64
			var callers sync.WaitGroup
			for range 1 + random.IntN(60) {
				calls := 1 + random.IntN(mostCalls)
				total += calls
				callers.Go(func() {
					c.turns.await(calls)
					share := 2 * int64(time.Since(began)/minShare)
					if n := started.Add(int64(calls)); n > share+mostCalls {
						t.Errorf("seed %d: %d calls in %v", seed, n, time.Since(began))
					}
				})
			}
			callers.Wait()
			if took := time.Since(began); took > time.Duration(total/2+1)*minShare {
				t.Errorf("seed %d: %d calls took %v", seed, total, took)
			}
			queue.Store(0)
			time.Sleep(turnPause)
			if synctest.Wait(); c.turns.isActive.Load() {
				t.Errorf("seed %d: reads still wait", seed)
			}
		})
	}
}

// The calls that a connection of HTTP/2 has read take room until its next read, or its end.
func TestUnstartedCallsTakeRoom(t *testing.T) {
	c, _ := withQueue(nil)
	free := c.turns.room()
	r := Reader{Congestion: c, Conn: new(net.TCPConn)}
	read := func() { r.After(9*callBytes, turnBytes) }
	expect := func(what string, taken int) {
		t.Helper()
		if got := free - c.turns.room(); got != taken {
			t.Errorf("%s: %d calls take room, want %d", what, got, taken)
		}
	}
	read()
	expect("HTTP/1.1", 0)
	r.CountCall()
	read()
	expect("after a read", 10)
	r.Before()
	expect("before the next", 0)
	read()
	r.Close()
	expect("closed", 0)
	read()
	r.Close()
	expect("a late read", 0)
}

func TestLateReads(t *testing.T) {
	for name, tc := range map[string]struct {
		waited                        time.Duration
		bytes                         int
		isTrusted, isHandled, isASign bool
	}{
		"in time":        {waited: lateTurn / 2, bytes: pileBytes, isHandled: true},
		"late":           {waited: lateTurn, bytes: pileBytes, isHandled: true, isASign: true},
		"a patient call": {waited: lastTurn, bytes: pileBytes - 1, isHandled: true, isASign: true},
		"a pile":         {waited: lastTurn, bytes: pileBytes, isASign: true},
		"a node":         {waited: lastTurn, bytes: pileBytes, isTrusted: true, isHandled: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, queue := withQueue(nil)
				queue.Store(1000)
				c.turns.await(1 << 20) // its debt takes the share of all others
				time.AfterFunc(tc.waited, func() { queue.Store(0) })
				r := Reader{Congestion: c, Conn: new(net.TCPConn)}
				if tc.isTrusted {
					r.Trust()
				}
				if got := r.After(tc.bytes, turnBytes); got != tc.isHandled || c.Lasts() != tc.isASign {
					t.Errorf("handled: %v, congested: %v", got, c.Lasts())
				}
				if time.Sleep(lastTurn + congestionMemory); c.Lasts() {
					t.Error("the congestion outlasts its sign")
				}
			})
		})
	}
}

func TestFloodsWaitOnlyInACongestion(t *testing.T) {
	c := New(nil)
	if c.CountFlood() != 0 || (*Congestion)(nil).CountFlood() != 0 {
		t.Error("a delay without a congestion")
	}
	c.end.Store(int64(time.Hour))
	if d := c.CountFlood(); d < maxFloodDelay/2 || d >= maxFloodDelay || c.floods.Load() != 1 {
		t.Errorf("a delay of %v, and %d floods", d, c.floods.Load())
	}
}
