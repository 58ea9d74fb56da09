package guard

import (
	"cmp"
	"slices"
	"time"
)

// severalTenants tenants with the same trouble show trouble of the whole origin.
const severalTenants = 5

// ticket describes the moment at which a read left.
type ticket struct {
	number       uint64
	inFlight     int  // including this read
	isBackground bool // no caller waits for it
	isLoan       bool // see [loans]
	// answerTook is set at the end of a read that the origin has answered.
	answerTook time.Duration
}

// sample is a response of the origin, or a time-out.
type sample struct {
	ticket

	tenant   string
	took     time.Duration
	timedOut bool
}

// rate returns the responses per second that the sample implies, by Little's law.
func (s sample) rate() float64 { return float64(s.inFlight) / s.took.Seconds() }

// cutDepth is the part of a target at which a cut aims.
const cutDepth = 0.7

// factorFor returns the factor for the reads in flight that brings the latency to a target, if the
// origin is full. A cut aims lower, so that it shows whether the latency follows. It takes at most
// half of the reads.
func (s sample) factorFor(target time.Duration) float64 {
	factor := target.Seconds() / s.took.Seconds()
	if factor < 1 {
		return max(cutDepth*factor, 0.5)
	}
	return factor
}

// sampleSet describes one read each of several tenants.
type sampleSet struct {
	sample // with the median latency

	fastest time.Duration
}

// sampler finds the latency that all reads have in common, as they do in a queue. It skips a read
// that a later one has overtaken, since that was slow for a reason of its own.
type sampler struct {
	newest  uint64 // the highest number of a read with a response
	samples []sample
}

// add adds a read, which may complete a set.
func (sp *sampler) add(s sample) (_ sampleSet, complete bool) {
	if s.number < sp.newest {
		return sampleSet{}, false
	}
	if !s.timedOut {
		sp.newest = s.number
	}
	sp.samples = slices.DeleteFunc(sp.samples, func(o sample) bool { return o.tenant == s.tenant })
	sp.samples = append(sp.samples, s)
	if len(sp.samples) < severalTenants {
		return sampleSet{}, false
	}
	all := sp.samples
	sp.samples = sp.samples[:0]
	slices.SortFunc(all, func(a, b sample) int { return cmp.Compare(a.took, b.took) })
	return sampleSet{sample: all[len(all)/2], fastest: all[0].took}, true
}
