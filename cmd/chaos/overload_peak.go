package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/overload"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

const (
	// healWithin is the longest time after a peak in which a request may be lost.
	healWithin = 3 * time.Second
	// afterPeak is the duration of the calm load that follows a peak.
	afterPeak = healWithin + 2*time.Second
)

// peakSeries is a peak for each factor, with one binary and one way.
type peakSeries struct {
	way        overload.Way
	isPrevious bool      // it has no goals
	capacity   float64   // the mean
	shares     []float64 // of the capacity, in percent
}

func (s *peakSeries) name() string {
	if s.isPrevious {
		return s.way.Name + " previous"
	}
	return s.way.Name
}

func playPeaks(ctx context.Context, t *overloadTrial) error {
	var all []*peakSeries
	for _, way := range t.waysOr(overload.Ways()...) {
		all = append(all, &peakSeries{way: way})
		if t.previous != "" {
			all = append(all, &peakSeries{way: way, isPrevious: true})
		}
	}
	for _, s := range all {
		if err := t.playSeries(ctx, s); err != nil {
			return fmt.Errorf("%s: %w", s.name(), err)
		}
	}
	t.printShares(all)
	return nil
}

// playSeries keeps its node as long as that recovers.
func (t *overloadTrial) playSeries(ctx context.Context, s *peakSeries) error {
	cfg := t.config("peak "+s.name(), 1)
	if s.isPrevious {
		cfg.Binary = t.previous
	}
	bed, err := startWarm(ctx, cfg)
	if err != nil {
		return err
	}
	defer bed.Close()
	cfg.Dir += "-twin"
	twin, err := startWarm(ctx, cfg)
	if err != nil {
		return err
	}
	defer twin.Close()
	testbed.Sleep(ctx, rereadTime)
	hasHealed := true
	for _, factor := range t.factors {
		if !hasHealed {
			if err := bed.Restart(ctx); err != nil {
				return err
			}
		}
		if hasHealed, err = t.playPeak(ctx, bed, twin, s, factor); err != nil {
			return err
		}
	}
	return nil
}

// playPeak measures the capacity twice, because the speed of a shared machine changes within
// seconds. It derives the load from the node's capacity before the peak. It compares the served
// rate with the twin's capacity during the peak.
func (t *overloadTrial) playPeak(ctx context.Context, bed, twin *overload.Bed, s *peakSeries,
	factor float64) (hasHealed bool, _ error) {
	// The connections of an earlier peak would spare handshakes.
	pool, patient := bed.NewPool(s.way, t.timeout), twin.NewPool(s.way, t.timeout)
	defer pool.Close()
	defer patient.Close()
	if err := patient.Connect(ctx); err != nil {
		return false, err
	}
	before, err := pool.Capacity(ctx, capacityFor)
	if err != nil {
		return false, err
	}
	var capacity float64
	var unmeasured error
	var measuring sync.WaitGroup
	measuring.Go(func() { capacity, unmeasured = patient.Capacity(ctx, t.peak) })
	result := pool.Offer(ctx,
		overload.Phase{Rate: factor * before, For: t.peak},
		overload.Phase{Rate: before / 2, For: afterPeak})
	measuring.Wait()
	memory, err := bed.PeakMemory()
	if err = errors.Join(err, unmeasured); err != nil {
		return false, err
	}
	s.capacity += capacity / float64(len(t.factors))
	peak := result.Between(0, t.peak)
	offered, served := float64(peak.Offered())/t.peak.Seconds(), result.ServedRate(0, t.peak)
	share := math.Floor(100 * served / min(capacity, offered))
	healed := result.HealedAfter(t.peak)
	s.shares = append(s.shares, share)
	cells := []cell{
		measured("capacity", math.Round(capacity)),
		measured("offered/s", math.Round(offered)),
		measured("served/s", math.Round(served)),
		measured("of capacity %", share).atLeast(90),
		measured("healed s", healed).atMost(healWithin.Seconds()),
		measured("MiB", math.Ceil(memory)).atMost(float64(t.memory)),
		measured("refused", peak[overload.Refused]+peak[overload.Closed]),
		measured("timed out", peak[overload.TimedOut]),
		measured("failed", peak[overload.Failed]),
	}
	if s.isPrevious {
		for i := range cells {
			cells[i].goal = nil
		}
	}
	t.record(fmt.Sprintf("peak %s %gx", s.name(), factor), result, cells...)
	return !math.IsInf(healed, 1), ctx.Err()
}

// printShares prints the table of docs/performance.md, from which a test draws the plot.
func (t *overloadTrial) printShares(all []*peakSeries) {
	fmt.Fprint(t.out, "\n| way in | capacity |")
	for _, factor := range t.factors {
		fmt.Fprintf(t.out, " %g × |", factor)
	}
	fmt.Fprintf(t.out, "\n| --- | ---: |%s\n", strings.Repeat(" ---: |", len(t.factors)))
	for _, s := range all {
		fmt.Fprintf(t.out, "| %s | %.0f/s |", s.name(), s.capacity)
		for _, share := range s.shares {
			fmt.Fprintf(t.out, " %.0f %% |", share)
		}
		fmt.Fprintln(t.out)
	}
	fmt.Fprintln(t.out)
}
