package load

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

func TestTrafficCountsAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		traffic := &Traffic[string]{Rate: 80, Keys: []string{"a"}}
		traffic.Read = func(ctx context.Context, _ string) (*tenantryv1.Freshness, error) {
			switch calls.Add(1) % 4 {
			case 0:
				return nil, errors.New("no answer")
			case 1:
				return &tenantryv1.Freshness{Source: tenantryv1.Freshness_EVENT}, nil
			}
			return &tenantryv1.Freshness{State: tenantryv1.Freshness_FRESH}, nil
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second+time.Millisecond)
		defer cancel()
		traffic.Run(ctx)
		if got := traffic.Take(); got != (Counts{Reads: 80, Fresh: 40, FromMemory: 20, Failed: 20}) {
			t.Errorf("got %+v", got)
		}
		if got := traffic.Take(); got != (Counts{}) {
			t.Errorf("counted twice: %+v", got)
		}
	})
}
