package guard

import (
	"slices"
	"time"
)

const (
	// evidenceTime is how long a lower limit lasts after the last late [sampleSet].
	evidenceTime = 5 * time.Second
	minLimit     = 4
	// A move is a change of the latency by the factor moveSize. A plateau takes plateauMoves of
	// them, such as a steady rise to twice the latency.
	moveSize, plateauMoves = 1.15, 5
	// With fewer reads in flight than minMoveReads, their number varies too much by chance.
	minMoveReads = 8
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

// addSet adjusts the limit. A latency up to usual has no queue in it.
//
// The evidence may be wrong: an origin that slows down gradually looks like a growing queue. So it
// counts only while cuts test it, either of this limit, or of the window with its backlog.
func (l *limit) addSet(set sampleSet, usual time.Duration, hasBacklog bool) {
	l.evidence.addSet(set, l.timeout)
	factor := set.factorFor(max(l.timeout*3/10, usual))
	isTested := set.fastest > usual && (factor < 1 || hasBacklog)
	lasts := l.isLower() && set.inFlight > minLimit // the lowest limit leaves nothing to cut
	if isTested && (lasts || l.evidence.isComplete()) {
		l.until = time.Now().Add(evidenceTime)
	}
	fits := int(min(factor*float64(set.inFlight), float64(l.most))) + 1
	if set.took <= usual { // the origin could have done more
		fits = max(fits, l.lower)
	}
	l.lower = min(max(fits, minLimit), l.most)
}

// refute returns to the configured concurrency.
func (l *limit) refute() { l.until, l.evidence = time.Time{}, evidence{} }

// evidence recognizes that the origin as a whole is full. Either reads of several tenants time out
// while all others are slow, or the rate of responses has a plateau: more reads in flight bring no
// more of them, and fewer bring no fewer. So in a queue the latency moves up and down with the
// reads in flight, and the rate moves less.
//
// An origin that suddenly becomes slower also has more reads in flight. But its first slow reads
// left when there were few, so the rate of their samples moves as much as the latency.
type evidence struct {
	// timedOut has the tenants with a time-out since timedOutAt. A fast response empties it.
	timedOut   []string
	timedOutAt time.Time

	// moves counts the moves with a steadier rate, less the others. The last one ended at mark.
	moves  int
	mark   sample
	lastAt time.Time // of the last sample set that could show a move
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

func (e *evidence) addSet(set sampleSet, timeout time.Duration) {
	if time.Since(e.lastAt) > evidenceTime {
		e.moves = 0
	}
	isShort := max(set.took, e.mark.took) < timeout/8 // such latencies vary too much
	if isShort || e.mark.took == 0 || max(set.inFlight, e.mark.inFlight) < minMoveReads {
		e.mark = set.sample
		return
	}
	e.lastAt = time.Now()
	move := apart(set.took.Seconds(), e.mark.took.Seconds())
	if move < moveSize {
		return
	}
	// With the same number of reads, only rounding would decide.
	if set.inFlight != e.mark.inFlight && apart(set.rate(), e.mark.rate()) < move {
		e.moves = min(e.moves+1, plateauMoves)
	} else {
		e.moves = max(e.moves-1, 0)
	}
	e.mark = set.sample
}

// apart returns the factor between two positive numbers. It is at least 1.
func apart(a, b float64) float64 { return max(a/b, b/a) }

// isComplete reports whether callers must wait.
func (e *evidence) isComplete() bool {
	return len(e.timedOut) == severalTenants || e.moves == plateauMoves
}
