package guard

import (
	"slices"
	"time"
)

const (
	// initialWindow is the size at the start and after a quiet time. The first lists of a tenant fit.
	initialWindow = 8
	minWindow     = 2
	// quietTime is how long a window lasts that is never full. The origin may have changed by then,
	// and other nodes may use its capacity.
	quietTime = 5 * time.Second
	// maxGrowth limits the effect of one response that was fast by chance.
	maxGrowth = 1.5
	// baseTrips is the number of round trips whose low latencies are the base of the target. Cuts
	// follow each other faster, and each shortens the queue that background work has made.
	baseTrips = 40
	// Cuts are futile if they have left this share of the reads, and the latency is the same.
	futileShare = 0.4
)

// window is the number of reads in flight up to which background work leaves. It follows the
// latency, and so yields on the suspicion of a queue.
//
// A response within the target shows how many reads would fit, and the window grows to that. A late
// [sampleSet] cuts it. All nodes see the same queue and cut at about the same time, so they need no
// coordination. If cuts leave the latency as it is, it has no queue in it, and becomes the base of
// the target.
//
// The mutex of the [queue] guards it.
type window struct {
	size, most int
	timeout    time.Duration
	// target is the highest latency that needs no cut. For usual origins it does not depend on
	// measurements, so all nodes agree on it.
	target time.Duration
	fullAt time.Time
	sent   uint64 // the number of the last read that has left

	// trips has the latencies of the last round trips. The next one begins after the read tripAfter.
	trips     []time.Duration
	tripAfter uint64
	// cutAfter is the last read before a cut. Reads up to it say nothing about the current size.
	cutAfter uint64
	// beforeCuts is the first of the last late sample sets with the same latency.
	beforeCuts sample
	// mayGrow is false while the last sample set is above the target. A fast response is luck then.
	mayGrow   bool
	lastSetAt time.Time
}

func newWindow(most int, timeout time.Duration) window {
	return window{
		size: min(initialWindow, most), most: most, timeout: timeout, target: timeout / 8,
		fullAt: time.Now(), mayGrow: true,
	}
}

// use records the reads in flight. After a quiet time, the window begins again.
func (w *window) use(inFlight int) {
	switch {
	case inFlight >= w.size:
		w.fullAt = time.Now()
	case time.Since(w.fullAt) >= quietTime:
		w.size, w.fullAt = min(initialWindow, w.most), time.Now()
		w.beforeCuts, w.mayGrow = sample{}, true
	}
}

// addSample raises the window after a response within the target. One more read than fits helps
// nodes with small windows to their share. The reads of a few tenants complete no set, and their
// latency says nothing about the whole origin. So they add that read too.
func (w *window) addSample(s sample) {
	isLate := s.took > w.target
	if s.timedOut || s.number <= w.cutAfter || (isLate && time.Since(w.lastSetAt) < quietTime) {
		return
	}
	fits := s.inFlight + 1
	if w.mayGrow && !isLate {
		fits = int(min(s.factorFor(w.target), maxGrowth)*float64(s.inFlight)) + 1
	}
	w.size, w.beforeCuts = min(max(w.size, fits), w.most), sample{}
}

// addSet cuts the window after a late set. It reports whether cuts have proven futile instead.
func (w *window) addSet(set sampleSet) (futile bool) {
	if !set.timedOut && set.number > w.tripAfter {
		w.addTrip(set.took)
	}
	w.lastSetAt, w.mayGrow = time.Now(), set.took <= w.target
	if set.fastest <= w.target || set.number <= w.cutAfter {
		return false
	}
	before := w.beforeCuts
	isSame := !set.timedOut && !before.timedOut && (set.took-before.took).Abs() <= before.took/5
	if isSame && float64(set.inFlight) <= futileShare*float64(before.inFlight) {
		w.size, w.trips, w.beforeCuts = before.inFlight, nil, sample{}
		w.addTrip(set.took)
		return true
	}
	if !isSame {
		w.beforeCuts = set.sample
	}
	w.cut(set.inFlight, set.factorFor(w.target))
	return false
}

// addTrip records the latency of a round trip, and sets the target.
func (w *window) addTrip(took time.Duration) {
	w.trips = append(w.trips, took)
	w.trips, w.tripAfter = w.trips[max(len(w.trips)-baseTrips, 0):], w.sent
	base := slices.Sorted(slices.Values(w.trips))[len(w.trips)/8]
	w.target = max(w.timeout/8, base+min(base, w.timeout-base)/4)
}

// cut multiplies the size by a factor, or the reads in flight if they are fewer.
func (w *window) cut(inFlight int, factor float64) {
	size := int(factor * float64(min(w.size, inFlight)))
	w.size, w.cutAfter, w.fullAt = min(max(size, minWindow), w.most), w.sent, time.Now()
}
