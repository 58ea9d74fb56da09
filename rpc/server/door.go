package server

import (
	"net"
	"slices"
	"time"
)

const (
	// doorBatch is the number of connections for each processor that get in at once. Each may begin a
	// handshake, which costs as much as ten answers.
	doorBatch = 4
	// A connection is late after it has waited for lateEntry. That is longer than the pause of a
	// process that has used up its quota.
	lateEntry = 150 * time.Millisecond
	// A queue that still grows is no burst once it would take longer than maxQueueTime.
	maxQueueTime = 3 * time.Second
)

// door is a listener that paces new connections, so that the open ones go on. It refuses nobody
// until it sees a congestion. Then a [selection] takes over.
type door struct {
	*net.TCPListener

	congestion *congestion
	refuse     func(net.Conn) // closes it
	poller     pollerProbe
	batch      int

	entered   int        // connections of this batch
	ready     []net.Conn // they have got in
	selection *selection // nil without a congestion

	// Since when connections have been late, how many, and the last length of the system's queue.
	lateSince    time.Time
	late, queued int
}

// Accept returns the next connection that gets in. Calls must not overlap.
func (d *door) Accept() (net.Conn, error) {
	for len(d.ready) == 0 {
		if err := d.step(); err != nil {
			d.poller.close()
			if d.selection != nil {
				d.selection.drop()
			}
			return nil, err
		}
	}
	c := d.ready[0]
	d.ready = slices.Delete(d.ready, 0, 1)
	return c, nil
}

func (d *door) step() error {
	switch isCongested := d.congestion.lasts(); {
	case isCongested && d.selection == nil:
		d.selection, d.lateSince = newSelection(d), time.Time{}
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
		if t := d.congestion.turns; t.isActive.Load() { // the last batch may still wait there
			t.await(1)
		}
		if d.isHopeless() {
			d.congestion.note()
		}
	default:
		return d.acceptInOrder()
	}
	return nil
}

func (d *door) acceptInOrder() error {
	c, err := d.TCPListener.Accept()
	if err != nil {
		return err
	}
	d.entered++
	switch waited, hasLeft := inspect(c); {
	case waited < lateEntry: // one that seems to have left may only have finished sending
		d.lateSince = time.Time{}
	case hasLeft && waited > lateTurn && unreadBytes(c) > 0: // a balancer's check sends nothing
		d.congestion.note()
		d.refuse(c)
		return nil
	case d.lateSince.IsZero():
		d.lateSince, d.late, d.queued = time.Now().Add(-waited), d.batch, queueLength(d.TCPListener)
	default:
		d.late++
	}
	d.ready = append(d.ready, c)
	return nil
}

// isHopeless reports whether the system's queue still grows, and is too long already.
func (d *door) isHopeless() bool {
	if d.lateSince.IsZero() {
		return false
	}
	before := d.queued
	d.queued = queueLength(d.TCPListener)
	each := time.Since(d.lateSince) / time.Duration(d.late)
	return d.queued >= before && time.Duration(d.queued)*each > maxQueueTime
}
