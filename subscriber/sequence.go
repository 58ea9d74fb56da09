package subscriber

import (
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"
)

const (
	// reorderTime is how late a missing number may arrive before it counts as lost (C5).
	reorderTime = 200 * time.Millisecond
	// window is how many numbers of a source are remembered. Among the last 64, a repeated event is
	// recognized, and a missing number may still arrive. It is a power of two, so that it divides the
	// range of the numbers, which may overflow.
	window = 64
	// maxSources limits the sources of a channel. A new one replaces the least recently used one,
	// whose sequence starts again if it returns.
	maxSources = 16
	// maxStreams limits the streams of an attachment, to about 40 MB. Beyond it, any channel is
	// forgotten.
	maxStreams = 1 << 17
)

// fingerprint is the state of a sequence number: one of these constants, or a hash of its event.
type fingerprint uint16

const (
	missing        fingerprint = iota // has not arrived, but still may
	abandoned                         // has not arrived, and was reported as lost
	minFingerprint                    // the lowest hash
)

func fingerprintOf(message []byte) fingerprint {
	return minFingerprint + fingerprint(xxhash.Sum64(message)%(1<<16-uint64(minFingerprint)))
}

// stream is the sequence of one source on one channel.
type stream struct {
	source       string
	first, last  uint64              // the lowest and the highest number since it started
	fingerprints [window]fingerprint // of the last numbers, each at the remainder of number / window
}

// start starts the sequence at n.
func (s *stream) start(n uint64, f fingerprint) {
	s.first, s.last = n, n
	s.fingerprints[n%window] = f
}

// take records a number. It returns ok = false if an event is lost for certain: the number is too
// far ahead, belongs to another event, or is lower than the first. It returns ahead = true if the
// numbers before it are missing but may still arrive.
func (s *stream) take(n uint64, f fingerprint) (ahead, ok bool) {
	switch {
	case n > s.last && n-s.last > window:
	case n > s.last:
		ahead = n-s.last > 1
		return ahead, s.advance(n, f)
	case n < s.first || s.last-n >= window:
	default:
		if known := &s.fingerprints[n%window]; *known < minFingerprint || *known == f {
			*known = f // late or repeated
			return false, true
		}
	}
	s.start(n, f)
	return false, false
}

// advance moves the window up to n. It returns false if a missing number leaves the window.
func (s *stream) advance(n uint64, f fingerprint) (ok bool) {
	ok = true
	for s.last != n {
		s.last++
		oldest := &s.fingerprints[s.last%window]
		if s.last-s.first >= window && *oldest == missing {
			ok = false
		}
		*oldest = missing
	}
	s.fingerprints[n%window] = f
	if !ok {
		s.abandon()
	}
	return ok
}

// isMissing reports whether any number from first to last is missing.
func (s *stream) isMissing(first, last uint64) bool {
	for n := first; n != last+1; n++ {
		if n >= s.first && n <= s.last && s.last-n < window && s.fingerprints[n%window] == missing {
			return true
		}
	}
	return false
}

// abandon stops waiting for missing numbers, because a doubt already covers them.
func (s *stream) abandon() {
	for i := range s.fingerprints {
		if s.fingerprints[i] == missing {
			s.fingerprints[i] = abandoned
		}
	}
}

// streamKey identifies a channel.
type streamKey struct{ tenant, topic string }

// gap is a range of numbers that are missing and may still arrive.
type gap struct {
	streamKey
	stream      *stream
	first, last uint64
	deadline    time.Time
}

// sequences finds lost events by the sequence numbers of an attachment. The zero value is ready to
// use. Only the dispatcher uses it.
type sequences struct {
	streams map[streamKey][]*stream // the most recently used first
	count   int                     // of all streams
	gaps    []gap                   // in the order of their deadlines
}

// take records an event's number. It returns false if an event is lost for certain. Events without
// a source or a number are not in a sequence.
func (q *sequences) take(e *Event, now func() time.Time) (ok bool) {
	if !e.Sequenced || e.Source == "" {
		return true
	}
	key, f := streamKey{e.Tenant, e.Topic}, fingerprintOf(e.Raw)
	s, known := q.stream(key, e.Source)
	if !known {
		s.start(e.Sequence, f)
		return true
	}
	before := s.last
	ahead, ok := s.take(e.Sequence, f)
	if ahead && ok {
		q.gaps = append(q.gaps, gap{key, s, before + 1, e.Sequence - 1, now().Add(reorderTime)})
	}
	return ok
}

// stream returns the stream of a source, which is new if known is false.
func (q *sequences) stream(key streamKey, source string) (s *stream, known bool) {
	streams := q.streams[key]
	i := slices.IndexFunc(streams, func(s *stream) bool { return s.source == source })
	if i < 0 {
		return q.add(key, source), false
	}
	s = streams[i]
	copy(streams[1:], streams[:i])
	streams[0] = s
	return s, true
}

func (q *sequences) add(key streamKey, source string) *stream {
	if q.count >= maxStreams {
		q.dropAny()
	}
	if q.streams == nil {
		q.streams = make(map[streamKey][]*stream)
	}
	s, old := &stream{source: source}, q.streams[key]
	kept := old[:min(len(old), maxSources-1)]
	q.streams[key] = append([]*stream{s}, kept...)
	q.count += 1 + len(kept) - len(old)
	return s
}

// overdue removes the gaps whose deadline has passed, up to the first that was not filled, and
// returns its channel.
func (q *sequences) overdue(now time.Time) (key streamKey, ok bool) {
	for len(q.gaps) > 0 && !now.Before(q.gaps[0].deadline) {
		g := q.gaps[0]
		q.gaps = q.gaps[1:]
		if g.stream.isMissing(g.first, g.last) {
			g.stream.abandon()
			return g.streamKey, true
		}
	}
	return streamKey{}, false
}

// deadline returns the first deadline of a gap. ok is false if there is no gap.
func (q *sequences) deadline() (deadline time.Time, ok bool) {
	if len(q.gaps) == 0 {
		return time.Time{}, false
	}
	return q.gaps[0].deadline, true
}

// incomplete reports whether a number is missing that may still arrive.
func (q *sequences) incomplete() bool {
	return slices.ContainsFunc(q.gaps, func(g gap) bool { return g.stream.isMissing(g.first, g.last) })
}

// forget restarts the sequences of a channel after a doubt, which covers all missing numbers.
func (q *sequences) forget(key streamKey) {
	if len(q.streams) == 0 {
		return
	}
	for _, s := range q.streams[key] {
		s.abandon()
	}
	q.drop(key)
}

// forgetAll restarts all sequences.
func (q *sequences) forgetAll() { *q = sequences{} }

// dropAny drops any channel. Its gaps keep their deadlines.
func (q *sequences) dropAny() {
	for key := range q.streams {
		q.drop(key)
		return
	}
}

func (q *sequences) drop(key streamKey) {
	q.count -= len(q.streams[key])
	delete(q.streams, key)
}

// Sequences finds the lost events among those that [Listen] receives, by the rules of a
// [Subscriber]. The zero value is ready to use. It is not safe for concurrent use.
type Sequences struct{ sequences sequences }

// Take records an event and the time of its arrival. It returns the tenant and topic of each doubt
// that a node would have raised since the last call, at most one per event.
func (s *Sequences) Take(e *Event, now time.Time) (doubted []Message) {
	if !s.sequences.take(e, func() time.Time { return now }) {
		doubted = append(doubted, Message{Tenant: e.Tenant, Topic: e.Topic})
	}
	return append(doubted, s.Overdue(now)...)
}

// Overdue returns the tenant and topic of each doubt about numbers that have not arrived in time.
func (s *Sequences) Overdue(now time.Time) (doubted []Message) {
	for key, ok := s.sequences.overdue(now); ok; key, ok = s.sequences.overdue(now) {
		doubted = append(doubted, Message{Tenant: key.tenant, Topic: key.topic})
	}
	return doubted
}

// Forget restarts all sequences. Call it when the connection was lost.
func (s *Sequences) Forget() { s.sequences.forgetAll() }
