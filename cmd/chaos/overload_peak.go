package main

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/overload"
)

const (
	// healWithin is the longest time after a peak in which a request may be lost.
	healWithin = 3 * time.Second
	// afterPeak is the duration of the calm load that follows a peak.
	afterPeak = healWithin + 2*time.Second
)

func playPeaks(ctx context.Context, t *overloadTrial) error {
	for _, way := range t.waysOr(overload.Ways()...) {
		if err := t.peaksOver(ctx, way); err != nil {
			return fmt.Errorf("%s: %w", way.Name, err)
		}
	}
	return nil
}

// peaksOver plays a peak for each factor. They share a node as long as it recovers.
func (t *overloadTrial) peaksOver(ctx context.Context, way overload.Way) error {
	bed, err := startWarm(ctx, t.config("peak "+way.Name, 1))
	if err != nil {
		return err
	}
	defer bed.Close()
	capacity, err := t.capacity(ctx, bed, way)
	if err != nil {
		return err
	}
	hasHealed := true
	for _, factor := range t.factors {
		if !hasHealed {
			if err := bed.Restart(ctx); err != nil {
				return err
			}
		}
		if hasHealed, err = t.onePeak(ctx, bed, way, capacity, factor); err != nil {
			return err
		}
	}
	return nil
}

func (t *overloadTrial) onePeak(ctx context.Context, bed *overload.Bed, way overload.Way,
	capacity, factor float64) (hasHealed bool, _ error) {
	pool := bed.NewPool(way, t.timeout) // the connections of an earlier peak would spare handshakes
	defer pool.Close()
	if err := pool.Connect(ctx); err != nil {
		return false, err
	}
	result := pool.Offer(ctx,
		overload.Phase{Rate: factor * capacity, For: t.peak},
		overload.Phase{Rate: capacity / 2, For: afterPeak})
	memory, err := bed.PeakMemory()
	if err != nil {
		return false, err
	}
	peak := result.Between(0, t.peak)
	served := result.ServedRate(0, t.peak)
	healed := result.HealedAfter(t.peak)
	t.record(fmt.Sprintf("peak %s %gx", way.Name, factor), result,
		measured("capacity", math.Round(capacity)),
		measured("offered/s", math.Round(float64(peak.Offered())/t.peak.Seconds())),
		measured("served/s", math.Round(served)),
		measured("of capacity %", math.Floor(100*served/capacity)).atLeast(90*min(factor, 1)),
		measured("healed s", healed).atMost(healWithin.Seconds()),
		measured("MiB", math.Ceil(memory)).atMost(float64(t.memory)),
		measured("refused", peak[overload.Refused]+peak[overload.Closed]),
		measured("timed out", peak[overload.TimedOut]),
		measured("failed", peak[overload.Failed]))
	return !math.IsInf(healed, 1), ctx.Err()
}
