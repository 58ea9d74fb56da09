package dispatch

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cache"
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
			s.read(t.Context(), sharedKey{}, origin)
			time.Sleep(test.pause)
			res, err := s.read(t.Context(), sharedKey{}, origin)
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
		go s.read(impatient, sharedKey{}, origin)
		synctest.Wait()
		if _, err := s.read(t.Context(), sharedKey{}, origin); err != nil {
			t.Error(err)
		}
	})
}
