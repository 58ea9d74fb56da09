package guard

import (
	"slices"
	"time"
)

const (
	// evidenceTime is how long a lower limit lasts after the last late round.
	evidenceTime = 5 * time.Second
	minLimit     = 4
	// A plateau has at least plateauRounds rounds, whose rates are within plateauNoise of their mean.
	// Meanwhile the latency and the reads in flight double, and those grow by at least plateauReads.
	plateauRounds, plateauReads = 4, 12
	plateauNoise                = 1.3
)

// limit is the number of reads in flight up to which the reads of callers leave. It is the
// configured concurrency, unless there is [evidence] that the origin is full. Then it allows as
// many reads as the origin answers in about a third of the time-out.
//
// The mutex of the [queue] guards it.
type limit struct {
	most     int
	timeout  time.Duration
	evidence evidence
	lower    int
	until    time.Time // of the lower limit
}

func (l *limit) isLower() bool { return time.Now().Before(l.until) }

func (l *limit) current() int {
	if l.isLower() {
		return l.lower
	}
	return l.most
}

// addRound adjusts the limit. A latency up to usual has no queue in it.
//
// The evidence may be wrong: an origin that slows down gradually looks like a growing queue. So it
// counts only while cuts test it, either of this limit, or of the window with its backlog.
func (l *limit) addRound(r round, usual time.Duration, hasBacklog bool) {
	l.evidence.addRound(r, l.timeout)
	factor := r.factorFor(max(l.timeout*7/20, usual))
	isTested := r.fastest > usual && (factor < 1 || hasBacklog)
	lasts := l.isLower() && r.inFlight > minLimit // the lowest limit leaves nothing to cut
	if isTested && (lasts || l.evidence.isComplete()) {
		l.until = time.Now().Add(evidenceTime)
	}
	fits := int(min(factor*float64(r.inFlight), float64(l.most))) + 1
	if r.took <= usual { // the origin could have done more
		fits = max(fits, l.lower)
	}
	l.lower = min(max(fits, minLimit), l.most)
}

// refute returns to the configured concurrency.
func (l *limit) refute() { l.until, l.evidence = time.Time{}, evidence{} }

// evidence recognizes that the origin as a whole is full. Either reads of several tenants time out
// while all others are slow, or more reads in flight bring no more responses: the rate has a
// plateau.
//
// An origin that suddenly becomes slower also has more reads in flight. But its first slow reads
// left when there were few. So the rate of its samples falls at once, and then rises.
type evidence struct {
	// timedOut has the tenants with a time-out since timedOutAt. A fast response empties it.
	timedOut   []string
	timedOutAt time.Time

	// These describe the last rounds with about the same rate.
	first, last sample
	lastAt      time.Time
	rounds      int
	rates       float64 // their sum
}

func (e *evidence) addSample(s sample, timeout time.Duration) {
	if s.took <= timeout/2 || time.Since(e.timedOutAt) > timeout {
		e.timedOut = e.timedOut[:0]
	}
	if !s.timedOut || len(e.timedOut) == severalTenants || slices.Contains(e.timedOut, s.tenant) {
		return
	}
	if len(e.timedOut) == 0 {
		e.timedOutAt = time.Now()
	}
	e.timedOut = append(e.timedOut, s.tenant)
}

func (e *evidence) addRound(r round, timeout time.Duration) {
	mean := e.rates / float64(max(e.rounds, 1))
	isLevel := r.rate() >= mean/plateauNoise && r.rate() <= mean*plateauNoise
	isShort := r.took < timeout/8 // such latencies vary too much
	if !isLevel || isShort || time.Since(e.lastAt) > evidenceTime {
		e.first, e.rounds, e.rates = r.sample, 0, 0
	}
	e.last, e.lastAt = r.sample, time.Now()
	e.rounds++
	e.rates += r.rate()
}

// isComplete reports whether callers must wait.
func (e *evidence) isComplete() bool {
	added := e.last.inFlight - e.first.inFlight
	hasDoubled := added >= max(e.first.inFlight, plateauReads) && e.last.took >= 2*e.first.took
	isPlateau := hasDoubled && e.rounds >= plateauRounds
	return len(e.timedOut) == severalTenants || isPlateau
}
