package postgres

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cache/origin"
)

// transact makes a read with the timeout of a node, which the fake server always ends with an
// error. It also reports whether the session has survived.
func (s *fakeServer) transact() (survives bool, _ error) {
	ctx, cancel := context.WithTimeout(s.Context(), 2*time.Second)
	defer cancel()
	conn, giveBack, err := s.pool.Borrow(ctx)
	if err != nil {
		s.Fatal(err)
	}
	defer giveBack()
	err = read(ctx, conn, nil)
	return !conn.IsClosed() && conn.TxStatus() == 'I', err
}

func (s *fakeServer) beginIn(times ...time.Duration) {
	for _, s.beginTakes = range times {
		_, _ = s.transact()
	}
}

func TestWhatCountsAsLag(t *testing.T) {
	const ms = time.Millisecond
	for _, tt := range []struct {
		name      string
		begins    []time.Duration
		readTakes time.Duration
		want      bool
	}{
		{"near", []time.Duration{ms, 5 * ms, ms}, ms, false},
		{"distant", []time.Duration{150 * ms, 220 * ms, 130 * ms}, ms, false},
		{"slow queries", []time.Duration{ms, ms, ms}, 900 * ms, false},
		{"a CPU quota", []time.Duration{ms, 90 * ms, ms}, ms, true},
		{"a pause long ago", []time.Duration{90 * ms, ms, ms}, 900 * ms, false},
	} {
		withFakeServer(t, func(s *fakeServer) {
			s.readTakes = tt.readTakes
			s.beginIn(tt.begins...)
			if got := s.pool.Lags(); got != tt.want {
				s.Errorf("%s: the server lags: %v", tt.name, got)
			}
		})
	}
}

// Whatever came before, steady answers at any distance end a lag, and one late answer begins one.
func TestLagFollowsTheLastAnswers(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		took := rapid.Map(rapid.Int64Range(0, int64(time.Second)), func(n int64) time.Duration {
			return time.Duration(n)
		})
		earlier := rapid.SliceOf(took).Draw(t, "earlier")
		distance := took.Draw(t, "distance")
		jitter := rapid.SliceOfN(took, lagSamples, 3*lagSamples).Draw(t, "jitter")
		rapid.SyncTest(t, func(t *rapid.T) {
			var m lagMeter
			for _, d := range earlier {
				m.add(d)
			}
			for _, d := range jitter {
				m.add(distance + d%minLag)
			}
			if m.lags() {
				t.Fatal("steady answers count as a lag")
			}
			m.add(2*distance + 3*minLag)
			if !m.lags() {
				t.Fatal("a late answer is no lag")
			}
		})
	})
}

func TestPoolGrowsOnlyWithoutLag(t *testing.T) {
	withFakeServer(t, func(s *fakeServer) {
		s.beginIn(0, 90*time.Millisecond)
		s.readAtOnce(8, 50) // for a second
		s.expectOpen("during a lag", KeptConnections)
		if got := s.pool.Usable(); got != KeptConnections {
			s.Errorf("%d connections are usable during a lag", got)
		}
		time.Sleep(lagMemory)
		s.readAtOnce(8, 200)
		s.expectOpen("after it", 8)
	})
}

func TestOneSpareTriesASlowServer(t *testing.T) {
	withFakeServer(t, func(s *fakeServer) {
		s.readAtOnce(KeptConnections, 1)
		s.setUp = time.Minute
		s.readAtOnce(8, 100)
		if got := s.attempts.Load(); got != KeptConnections+1 {
			s.Errorf("the pool has connected %d times, want one spare", got)
		}
	})
}

func TestDistantServerGetsAllConnections(t *testing.T) {
	withFakeServer(t, func(s *fakeServer) {
		s.setUp = 500 * time.Millisecond
		s.beginTakes = 100 * time.Millisecond
		for range 8 {
			go func() {
				for range 10 {
					_, _ = s.transact()
				}
			}()
		}
		time.Sleep(3 * time.Second)
		s.expectOpen("after 3 s", 8)
		time.Sleep(time.Minute)
	})
}

func TestTimeoutOfARead(t *testing.T) {
	for _, tt := range []struct {
		name                  string
		beginTakes, readTakes time.Duration
		survives              bool
		ends                  time.Duration
	}{
		{"the server's error is late", 0, 2500 * time.Millisecond, true, 2500 * time.Millisecond},
		{"the server stops during the read", 0, time.Hour, false, 2*time.Second + lateness},
		{"the server is silent", time.Hour, 0, false, 2 * time.Second},
	} {
		withFakeServer(t, func(s *fakeServer) {
			s.beginTakes = tt.beginTakes
			s.readTakes = tt.readTakes
			start := time.Now()
			survives, err := s.transact()
			if took := time.Since(start); !IsTimeout(err) || survives != tt.survives || took != tt.ends {
				s.Errorf("%s: %v after %v, and the session survives: %v", tt.name, err, took, survives)
			}
			time.Sleep(2 * time.Hour)
		})
	}
}

func TestOnlyOtherReadsMakeAPoolBusy(t *testing.T) {
	withFakeServer(t, func(s *fakeServer) {
		s.setUp = time.Minute
		if err := s.read(0); err == nil || errors.Is(err, origin.ErrPoolBusy) {
			s.Errorf("at a silent server: %v", err)
		}
		time.Sleep(s.setUp)
		synctest.Wait()
		s.setUp = 0
		for range 8 {
			go func() { _ = s.read(time.Minute) }()
		}
		time.Sleep(time.Second)
		if err := s.read(0); !errors.Is(err, origin.ErrPoolBusy) {
			s.Errorf("behind slow reads: %v", err)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
	})
}
