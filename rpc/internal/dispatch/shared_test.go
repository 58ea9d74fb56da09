package dispatch

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/realtime/realtimetest"
)

func TestLaterCallersShareOnlyRecentValues(t *testing.T) {
	for name, test := range map[string]struct {
		answer cache.Answer
		err    error
		pause  time.Duration
		reads  int
		age    time.Duration
	}{
		"same period":     {pause: 999 * time.Millisecond, reads: 1, age: 999 * time.Millisecond},
		"next period":     {pause: time.Second, reads: 2},
		"error":           {err: cache.ErrTooOld, reads: 2},
		"cached response": {answer: cache.Answer{Age: time.Second}, reads: 2, age: time.Second},
		"no room":         {answer: cache.Answer{Value: make([]byte, maxSharedBytes+1)}, reads: 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, reads := &sharedReads{period: time.Second}, 0
			origin := func(context.Context) (Result, error) {
				reads++
				return Result{Answer: test.answer}, test.err
			}
			s.read(t.Context(), sharedKey{}, time.Time{}, origin)
			time.Sleep(test.pause)
			res, err := s.read(t.Context(), sharedKey{}, time.Time{}, origin)
			if reads != test.reads || res.Age != test.age || !errors.Is(err, test.err) {
				t.Errorf("%s: got %d reads, age %v, %v", name, reads, res.Age, err)
			}
		})
	}
}

func TestSharedReadOutlastsItsFirstCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &sharedReads{period: time.Second}
		origin := func(ctx context.Context) (Result, error) {
			time.Sleep(10 * time.Millisecond)
			return Result{}, ctx.Err()
		}
		impatient, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		go s.read(impatient, sharedKey{}, time.Time{}, origin)
		synctest.Wait()
		if _, err := s.read(t.Context(), sharedKey{}, time.Time{}, origin); err != nil {
			t.Error(err)
		}
	})
}

// Each caller makes a change, and must see it. Some callers arrive at the same instant.
func TestNewReadsAreSharedAndPaced(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			latency := time.Duration(random.IntN(4)) * 40 * time.Millisecond
			var version, reads atomic.Uint64
			origin := func(context.Context) (Result, error) {
				reads.Add(1)
				defer time.Sleep(latency)
				return Result{Answer: cache.Answer{Version: version.Load()}}, nil
			}
			s := &sharedReads{period: time.Second}
			began := time.Now()
			var callers sync.WaitGroup
			for range 200 {
				time.Sleep(time.Duration(random.IntN(3)) * 2 * time.Millisecond)
				callers.Go(func() {
					want := version.Add(1)
					arrival := time.Now()
					res, err := s.read(t.Context(), sharedKey{}, arrival, origin)
					took := time.Since(arrival)
					if err != nil || res.Version < want || took > sharedSpacing+latency {
						t.Errorf("seed %d: got %d, %v after %v, want %d", seed, res.Version, err, took, want)
					}
				})
			}
			callers.Wait()
			if most := uint64(time.Since(began)/sharedSpacing) + 1; reads.Load() > most {
				t.Errorf("seed %d: got %d reads, want at most %d", seed, reads.Load(), most)
			}
		})
	}
}

// A bubble has only one clock, so this test runs in real time.
func TestNobodySharesAReadFromBeforeASleep(t *testing.T) {
	s := &sharedReads{period: time.Minute}
	r, _ := s.join(sharedKey{}, time.Time{})
	r.began = realtimetest.BeforeSleep(r.began, time.Minute)
	if _, isFirst := s.join(sharedKey{}, time.Time{}); !isFirst {
		t.Error("the caller shares the read")
	}
}
