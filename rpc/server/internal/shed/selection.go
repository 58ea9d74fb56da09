package shed

import (
	"errors"
	"math"
	"net"
	"os"
	"slices"
	"time"
)

const (
	// A selection waits in steps of lookPause. In the rest of a lookWindow, it has needed a processor.
	// A window spans two periods of a CPU quota.
	lookPause  = 10 * time.Millisecond
	lookWindow = 200 * time.Millisecond
	// maxHeld is how many connections it takes from the system's queue at once.
	maxHeld = 64
	// The open connections do most of the work once there are entryReads reads for each new one.
	entryReads = 12
	// Without room, one connection gets in after owedReads reads. A look at one takes heldReads, and
	// a reset by the system resetReads. So each of the three costs about 2 % of the CPU time.
	owedReads  = 1000
	heldReads  = 25
	resetReads = 8
	// maxShut bounds the time until the next entry, and the next look.
	maxShut = 2 * time.Second
	// Fewer connections than one for each fewReads reads do no harm.
	fewReads = 50
)

// selection refuses new connections while the open ones use all CPU time. It listens only now and
// then, to find the urgent ones.
//
// A full queue would cost as little as not listening, but its callers hang. Pools then hand each
// free connection to the caller that has waited longest, who gives up and closes it.
type selection struct {
	door *door

	held      []heldConn
	isShut    bool
	window    window
	room      int64 // entries of this window
	floodedAt time.Time
	nextLook  moment
	nextEntry moment
}

// heldConn is a connection that waits for room, or for its first bytes.
type heldConn struct {
	net.Conn

	since time.Time
}

// moment is a time, and the counters of a [Congestion] at that time.
type moment struct {
	time          time.Time
	reads, floods int64
}

// hasReached reports whether m has reached the time or the reads of another moment.
func (m moment) hasReached(other moment) bool {
	return m.reads >= other.reads || !m.time.Before(other.time)
}

// window counts the entries, refusals, and idle time since its start.
type window struct {
	start             moment
	entries, refusals int64
	idle              time.Duration
}

func (s *selection) now() moment {
	c := s.door.congestion
	return moment{time.Now(), c.turns.reads.Load(), c.floods.Load()}
}

func (s *selection) isFull() bool {
	return s.window.entries >= s.room || s.door.congestion.turns.isActive.Load()
}

// step lets up to a batch of connections in.
func (s *selection) step() error {
	s.door.poller.pass()
	if s.isFull() {
		time.Sleep(lookPause) //nolint:forbidigo // Accept has no context
		s.window.idle += lookPause
	}
	now := s.now()
	if now.time.Sub(s.window.start.time) >= lookWindow {
		s.judge(now)
	}
	switch isFull := s.isFull(); {
	case isFull && s.isShut && !now.hasReached(s.nextLook):
		s.door.congestion.note()
	case isFull || len(s.held) == 0:
		if err := s.collect(); err != nil {
			return err
		}
	}
	s.held = slices.DeleteFunc(s.held, s.decide)
	return nil
}

// judge ends the window, and sets the room of the next one.
func (s *selection) judge(now moment) {
	w := s.window
	took, reads := now.time.Sub(w.start.time), now.reads-w.start.reads
	if w.refusals*fewReads > reads {
		s.door.congestion.note()
	}
	if now.floods-w.start.floods > reads/4 {
		s.floodedAt = now.time
	}
	// In a flood, more connections would mostly bring more refusals. If those used up the CPU time,
	// other callers would wait, need more connections themselves, and hardly get any.
	switch isFlooded := now.time.Sub(s.floodedAt) < 2*maxFloodDelay; {
	case isFlooded && w.idle > took*2/3:
		s.room = max(2, reads/fewReads)
	case isFlooded, w.idle < took/4 && reads >= entryReads*max(w.entries, 1):
		s.room = 0
	default:
		s.room = math.MaxInt64
	}
	s.window = window{start: now}
}

// collect listens, and takes the first connections of the system's queue. It stops listening if
// there are more than it can afford.
func (s *selection) collect() error {
	if err := s.open(); err != nil {
		return err
	}
	l, taken := s.door.TCPListener, 0
	for ; len(s.held) < maxHeld && (taken == 0 || queueLength(l) > 0); taken++ {
		began := time.Now()
		_ = l.SetDeadline(began.Add(lookPause)) // Accept fails too
		c, err := l.Accept()
		if taken == 0 {
			s.window.idle += min(time.Since(began), lookPause)
		}
		if errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}
		if err != nil {
			return err
		}
		s.held = append(s.held, heldConn{c, time.Now()})
	}

	// The reads of a quiet time pay for up to maxHeld looks.
	now, rest := s.now(), int64(queueLength(l))
	paid := max(s.nextLook.reads, now.reads-maxHeld*heldReads) + int64(taken*heldReads)
	s.isShut = len(s.held) == maxHeld && rest > 0 || s.isFull() && paid > now.reads
	if s.isShut {
		stopListening(l)
		s.window.refusals += rest
		paid = max(paid, now.reads) + rest*resetReads
	}
	s.nextLook = moment{time: now.time.Add(maxShut), reads: paid}
	return nil
}

func (s *selection) open() error {
	if !s.isShut {
		return nil
	}
	if err := listen(s.door.TCPListener); err != nil {
		return err
	}
	s.isShut, s.nextLook.reads = false, min(s.nextLook.reads, s.now().reads)
	return nil
}

// decide lets a connection in or refuses it, or returns false to let it wait.
func (s *selection) decide(c heldConn) (isDecided bool) {
	d, now := s.door, s.now()
	isFull, isLate := s.isFull(), now.time.Sub(c.since) > lateTurn
	if !isLate && len(d.ready) < d.batch && (!isFull || now.hasReached(s.nextEntry)) {
		s.nextEntry = moment{time: now.time.Add(maxShut), reads: now.reads + owedReads}
		s.window.entries++
		d.ready = append(d.ready, c.Conn)
		return true
	}
	if !isFull && !isLate {
		return false
	}
	switch first := peekBytes(c.Conn); {
	case len(first) == 0 && !isLate:
		return false
	case d.congestion.isUrgent(first):
		d.ready = append(d.ready, c.Conn)
	default:
		s.window.refusals++
		d.refused(c.RemoteAddr())
		_ = c.Close()
	}
	return true
}

// end lets everybody in again.
func (s *selection) end() error {
	if err := s.open(); err != nil {
		return err
	}
	for _, c := range s.held {
		s.door.ready = append(s.door.ready, c.Conn)
	}
	_ = s.door.SetDeadline(time.Time{}) // Accept fails too
	return nil
}

func (s *selection) closeHeld() {
	for _, c := range s.held {
		_ = c.Close()
	}
	s.held = nil
}
