package server

import (
	"errors"
	"math"
	"net"
	"os"
	"slices"
	"time"
)

const (
	// A selection waits in steps of lookPause. If those fill less than a quarter of a lookWindow, it
	// has waited for a processor in the rest. A window spans two periods of a CPU quota.
	lookPause  = 10 * time.Millisecond
	lookWindow = 200 * time.Millisecond
	// maxHeld is how many connections it takes from the system's queue at once.
	maxHeld = 64
	// The open connections are busy enough with entryReads reads for each new one. Then a handshake
	// is due after owedReads reads, a look at a connection after heldReads, and the system may reset
	// one after resetReads. So each of the three takes about 2 % of the CPU time.
	entryReads = 12
	owedReads  = 500
	heldReads  = 10
	resetReads = 4
	// maxShut bounds the time until either is due.
	maxShut = 2 * time.Second
	// A congestion lasts while there is a refusal for each refusalReads reads.
	refusalReads = 50
)

// selection refuses new connections while the open ones use all CPU time. A caller that gives up
// closes its connection, and opens another. If all got in, handshakes would take all the time, and
// every caller would give up.
//
// Only the system refuses for free, so a selection stops listening for most of the time. A full
// queue would cost as little, but its callers hang. Pools hand each free connection to the caller
// that has waited longest, who then gives up and closes it.
type selection struct {
	door *door

	held        []heldConn
	isShut      bool
	room        int64 // entries of this window
	floodedAt   time.Time
	window      window
	opens, owes moment // when to listen again, and when to let one in without room
}

// heldConn is a connection that waits for room, or for its first bytes.
type heldConn struct {
	net.Conn

	since time.Time
}

// moment is a time, and the number of reads until then.
type moment struct {
	time  time.Time
	reads int64
}

// hasReached reports whether m has reached the time or the reads of another moment.
func (m moment) hasReached(other moment) bool {
	return m.reads >= other.reads || !m.time.Before(other.time)
}

// window is what has happened since a moment.
type window struct {
	moment

	floods int64 // until then

	entries, refusals int64
	idle              time.Duration // in which the selection has wanted no processor
	flushed, opens    int
}

func newSelection(d *door) *selection {
	s := &selection{door: d}
	s.window = window{moment: s.now(), floods: d.congestion.floods.Load()}
	return s
}

func (s *selection) now() moment { return moment{time.Now(), s.door.congestion.turns.reads.Load()} }

// isFull reports whether the open connections use all CPU time.
func (s *selection) isFull() bool {
	return s.window.entries >= s.room || s.door.congestion.turns.isActive.Load()
}

// step lets up to a batch of connections in.
func (s *selection) step() error {
	s.door.poller.pass()
	if s.isFull() {
		time.Sleep(lookPause)
		s.window.idle += lookPause
	}
	s.judge()
	if s.isShut && s.isFull() && !s.now().hasReached(s.opens) {
		s.door.congestion.note()
	} else if len(s.held) == 0 || s.isFull() {
		if err := s.collect(); err != nil {
			return err
		}
	}
	s.held = slices.DeleteFunc(s.held, s.decide)
	return nil
}

var debug = os.Getenv("DOOR") != ""

// judge ends the window if it is time.
func (s *selection) judge() {
	now, w := s.now(), &s.window
	took, reads := now.time.Sub(w.time), now.reads-w.reads
	if took < lookWindow {
		return
	}
	floods := s.door.congestion.floods.Load()
	if floods-w.floods > reads/4 {
		s.floodedAt = now.time
	}
	switch isFlooded := now.time.Sub(s.floodedAt) < 2*floodDelay; {
	case isFlooded && w.idle > took*2/3:
		// More connections would mostly bring more refusals. If those used up the CPU time, other
		// callers would wait, need more connections themselves, and hardly get any.
		s.room = max(2, reads/refusalReads)
	case isFlooded, w.idle < took/4 && reads >= entryReads*max(w.entries, 1):
		s.room = 0
	default:
		s.room = math.MaxInt64
	}
	if w.refusals*refusalReads > reads {
		s.door.congestion.note()
	}
	if debug {
		println("DOOR", took.Milliseconds(), "idle", w.idle.Milliseconds(), "reads", reads, "entries", w.entries, "floods", floods-w.floods, "refusals", w.refusals, "opens", w.opens, "flushed", w.flushed, "turns", s.door.congestion.turns.length())
	}
	s.window = window{moment: now, floods: floods}
}

// collect listens, and takes the first connections of the system's queue. It stops listening if
// there are more than it can afford.
func (s *selection) collect() error {
	l := s.door.TCPListener
	if s.isShut {
		s.window.opens++
	}
	if err := s.open(); err != nil {
		return err
	}
	before := len(s.held)
	for len(s.held) < maxHeld && (len(s.held) == before || queueLength(l) > 0) {
		began := time.Now()
		_ = l.SetDeadline(began.Add(lookPause)) // Accept fails too
		c, err := l.Accept()
		if len(s.held) == before {
			s.window.idle += min(time.Since(began), lookPause)
		}
		if errors.Is(err, os.ErrDeadlineExceeded) {
			break
		} else if err != nil {
			return err
		}
		s.held = append(s.held, heldConn{c, time.Now()})
	}

	now, rest := s.now(), queueLength(l)
	s.opens.reads = max(s.opens.reads, now.reads-maxHeld*heldReads) +
		int64((len(s.held)-before)*heldReads)
	s.isShut = len(s.held) == maxHeld && rest > 0 || s.isFull() && s.opens.reads > now.reads
	if s.isShut {
		stopListening(l)
		s.window.refusals += int64(rest)
		s.window.flushed += rest
		s.opens = moment{now.time.Add(maxShut), max(s.opens.reads, now.reads) + int64(rest*resetReads)}
	}
	return nil
}

func (s *selection) open() error {
	if !s.isShut {
		return nil
	}
	err := listen(s.door.TCPListener)
	s.isShut, s.opens.reads = err != nil, min(s.opens.reads, s.now().reads)
	return err
}

// decide lets a connection in, refuses it, or returns false to let it wait.
func (s *selection) decide(c heldConn) (isDecided bool) {
	d, now := s.door, s.now()
	isFull, isLate := s.isFull(), now.time.Sub(c.since) > lateTurn
	if !isLate && len(d.ready) < d.batch && (!isFull || now.hasReached(s.owes)) {
		s.owes = moment{now.time.Add(maxShut), now.reads + owedReads}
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
		d.refuse(c.Conn)
	}
	return true
}

// end lets everybody in again.
func (s *selection) end() error {
	for _, c := range s.held {
		s.door.ready = append(s.door.ready, c.Conn)
	}
	s.held = nil
	_ = s.door.SetDeadline(time.Time{}) // Accept fails too
	return s.open()
}

// drop closes the connections that wait.
func (s *selection) drop() {
	for _, c := range s.held {
		_ = c.Close()
	}
	s.held = nil
}
