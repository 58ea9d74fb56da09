package shed

import (
	"math"
	"net"
	"slices"
	"time"
)

const (
	// doorBatch is the number of connections for each processor that get in at once.
	doorBatch = 4
	// A connection is late after it has waited for lateEntry. That is longer than the pause of a
	// process that has used up its quota.
	lateEntry = 150 * time.Millisecond
	// A queue that still grows is no burst once it would take longer than maxQueueTime.
	maxQueueTime = 3 * time.Second
)

// door is a listener on which each batch of new connections waits behind the requests of the open
// ones. It refuses nobody until there is a congestion. Then a [selection] takes over.
type door struct {
	*net.TCPListener

	congestion *Congestion
	refused    func(net.Addr)
	poller     pollerProbe
	batch      int

	entered   int        // connections of this batch
	ready     []net.Conn // they have got in
	late      lateness
	selection *selection // nil without a congestion
}

// lateness describes a row of late connections.
type lateness struct {
	count  int
	since  time.Time // when the first one was accepted, so a freeze before that does not count
	queued int       // the last length of the system's queue
}

// Accept returns the next connection that gets in. Calls must not overlap.
func (d *door) Accept() (net.Conn, error) {
	for len(d.ready) == 0 {
		if err := d.step(); err != nil {
			d.poller.close()
			if d.selection != nil {
				d.selection.closeHeld()
			}
			return nil, err
		}
	}
	c := d.ready[0]
	d.ready = slices.Delete(d.ready, 0, 1)
	return c, nil
}

func (d *door) step() error {
	switch isCongested := d.congestion.Lasts(); {
	case isCongested && d.selection == nil: // others have seen the sign, and it may be an old one
		d.beginSelection(math.MaxInt64)
	case isCongested:
		return d.selection.step()
	case d.selection != nil:
		if err := d.selection.end(); err != nil {
			return err
		}
		d.selection = nil
	case d.entered >= d.batch:
		d.entered = 0
		d.poller.pass()
		if t := d.congestion.turns; t.isActive.Load() {
			t.await(1)
		}
		if d.late.count == 0 {
			break
		}
		queued := queueLength(d.TCPListener)
		if d.late.isHopeless(queued) || queued > d.batch && d.congestion.isRecent() {
			d.congestion.note()
			d.beginSelection(0)
		}
	default:
		return d.acceptInOrder()
	}
	return nil
}

// beginSelection lets this many connections in until the selection has measured the load.
func (d *door) beginSelection(room int64) {
	d.late = lateness{}
	d.selection = &selection{door: d, room: room}
	d.selection.window.start = d.selection.now()
}

func (d *door) acceptInOrder() error {
	c, err := d.TCPListener.Accept()
	if err != nil {
		return err
	}
	d.entered++
	waited, hasLeft := inspect(c)
	switch {
	case waited < lateEntry:
		d.late = lateness{}
	case d.late.count == 0:
		d.late = lateness{count: 1, since: time.Now(), queued: queueLength(d.TCPListener)}
	default:
		d.late.count++
	}
	if !hasLeft || waited < lateTurn { // a new one may only have finished sending
		d.ready = append(d.ready, c)
		return nil
	}
	// A balancer's check sends nothing, and leaves at once.
	if unreadBytes(c) > 0 && time.Since(d.late.since) > lateEntry {
		d.congestion.note()
		d.beginSelection(0)
	}
	_ = c.Close()
	return nil
}

// isHopeless takes the length of the system's queue, and reports whether it still grows and is too
// long already.
func (l *lateness) isHopeless(queued int) bool {
	before := l.queued
	l.queued = queued
	each := time.Since(l.since) / time.Duration(l.count)
	return queued >= before && time.Duration(queued)*each > maxQueueTime
}
