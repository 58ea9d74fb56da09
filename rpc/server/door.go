package server

import (
	"math"
	"net"
	"time"
)

const (
	// A new connection gets in while a request on an open one waits less than maxDelay.
	maxDelay = 100 * time.Millisecond
	// doorBatch is the number of connections for each processor that get in after one look at that
	// delay. Each may begin a handshake, which costs as much as ten answers.
	doorBatch = 4
	// maxDoorPause is the longest time between two looks.
	maxDoorPause = 20 * time.Millisecond
	// Even without room, one connection gets in after minReads reads of others, or after maxShut.
	minReads = 400
	maxShut  = 500 * time.Millisecond
	// The system's queue gets short when a connection has waited in it for longQueue. That is longer
	// than the pause of a process that has used up its quota.
	longQueue  = 150 * time.Millisecond
	minBacklog = 32
	// A door refuses connections that have waited for maxQueueTime, once callers give up or it has
	// had no room for patience. Until then, it takes them for a burst.
	maxQueueTime = 250 * time.Millisecond
	patience     = 2 * time.Second
)

// door holds new connections back while the open ones use all CPU time. A caller that gives up
// closes its connection, and opens another. Without a door, handshakes then take all the time, and
// every caller gives up. Only the system refuses for free, so its queue is kept short meanwhile.
//
// Only the goroutine that accepts connections uses it.
type door struct {
	listener   net.Listener
	congestion *congestion
	poller     pollerProbe

	room      int       // connections that get in without a look
	shutSince time.Time // zero: the last look found room
	refusedAt time.Time
	backlog   int

	entries             int64
	lastEntry           time.Time
	lastReads           int64 // of all connections, at lastEntry
	readPace, entryPace pace
}

// letIn returns true when there is time for a connection, or false to close it.
func (d *door) letIn(c net.Conn) bool {
	for accepted := time.Now(); ; time.Sleep(min(d.shutFor()/4, maxDoorPause)) {
		waited, hasLeft := inspect(c)
		waited = max(waited, time.Since(accepted))
		if waited > longQueue {
			d.congestion.note()
		}
		d.sizeBacklog()
		isLate := waited > maxQueueTime
		if isLate && hasLeft { // a new one may only have finished sending
			if unreadBytes(c) > 0 { // a balancer's check sends nothing
				d.refusedAt = time.Now()
			}
			return false
		}
		isRefused := isLate && (time.Since(d.refusedAt) < congestionMemory || d.shutFor() > patience)
		if !isRefused && d.hasRoom() || d.isOwed() || d.congestion.isUrgent(peekBytes(c)) {
			d.entries++
			d.lastEntry, d.lastReads = time.Now(), d.congestion.turns.reads.Load()
			return true
		}
		if isRefused {
			d.refusedAt = time.Now()
			return false
		}
	}
}

// hasRoom reports whether the open connections leave time for another.
func (d *door) hasRoom() bool {
	if d.room <= 0 {
		// Requests wait for Go's poller, for a processor, and for their turn.
		t := d.congestion.turns
		before := t.reads.Load()
		d.poller.pass()
		after := t.reads.Load()
		queue := int(after-before) + t.runnable() + t.length()
		batch := doorBatch * t.processors
		d.room = min(batch, max(batch, d.readPace.within(maxDelay, after))-queue)
	}
	if d.room > 0 {
		d.room--
		d.shutSince = time.Time{}
		return true
	}
	if d.shutSince.IsZero() {
		d.shutSince = time.Now()
	}
	return false
}

func (d *door) shutFor() time.Duration {
	if d.shutSince.IsZero() {
		return 0
	}
	return time.Since(d.shutSince)
}

// isOwed reports whether a connection gets in without room.
func (d *door) isOwed() bool {
	return d.congestion.turns.reads.Load()-d.lastReads >= minReads ||
		time.Since(d.lastEntry) >= maxShut
}

// sizeBacklog lets the system queue only what gets in soon, during a congestion.
func (d *door) sizeBacklog() {
	backlog := max(minBacklog, d.entryPace.within(maxQueueTime, d.entries))
	if !d.congestion.lasts() {
		backlog = math.MaxInt32 // the system has its own maximum
	}
	if backlog != d.backlog {
		d.backlog = backlog
		setBacklog(d.listener, backlog)
	}
}

// pace measures how fast a counter grows.
type pace struct {
	since     time.Time
	count     int64 // at since
	perSecond float64
}

// paceWindow spans two periods of a CPU quota.
const paceWindow = 200 * time.Millisecond

// within takes the counter, and returns by how much it grows in d.
func (p *pace) within(d time.Duration, count int64) int {
	if took := time.Since(p.since); took >= paceWindow {
		*p = pace{since: time.Now(), count: count, perSecond: float64(count-p.count) / took.Seconds()}
	}
	return int(p.perSecond * d.Seconds())
}
