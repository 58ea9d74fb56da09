package shed

import (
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
	// Up to burstConns connections that arrive within burstTime get in, however slow the process is.
	burstConns = 1024
	burstTime  = time.Second
	// Beyond that, a queue that still grows is hopeless if its callers give up, or would wait for
	// longer than maxQueueTime.
	maxQueueTime = 3 * time.Second
	// Within relapseTime after a selection, the first late connections begin the next one. A load
	// near the capacity makes it come and go.
	relapseTime = 10 * time.Second
)

// door is a listener on which each batch of new connections waits behind the requests of the open
// ones. It refuses nobody until its queue is hopeless. Then a [selection] takes over, for as long
// as the congestion lasts.
type door struct {
	*net.TCPListener

	congestion *Congestion
	refused    func(net.Addr)
	poller     pollerProbe
	batch      int

	entered   int        // connections of this batch
	ready     []net.Conn // they have got in
	late      lateness
	selection *selection // nil while everybody gets in
	selected  time.Time  // when the last one ended
}

// lateness describes a row of late connections.
type lateness struct {
	count      int
	since      time.Time // when the first one was accepted, so a freeze before that does not count
	queued     int       // the last length of the system's queue
	hasLeavers bool      // a caller has given up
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
	switch {
	case d.selection != nil && d.congestion.Lasts():
		return d.selection.step()
	case d.selection != nil:
		if err := d.selection.end(); err != nil {
			return err
		}
		d.selection, d.selected = nil, time.Now()
	case d.entered >= d.batch:
		d.endBatch()
	default:
		return d.acceptInOrder()
	}
	return nil
}

// endBatch lets the open connections go first, and then looks at the queue of the new ones.
func (d *door) endBatch() {
	d.entered = 0
	d.poller.pass()
	if t := d.congestion.turns; t.isActive.Load() {
		t.await(1)
	}
	if d.late.count == 0 {
		return
	}
	queued := queueLength(d.TCPListener)
	if d.late.isHopeless(queued) || queued > d.batch && time.Since(d.selected) < relapseTime {
		d.beginSelection()
	}
}

func (d *door) beginSelection() {
	d.congestion.note()
	d.late, d.selection = lateness{}, &selection{door: d}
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
	if unreadBytes(c) > 0 { // a balancer's check sends nothing, and leaves at once
		d.late.hasLeavers = true
	}
	_ = c.Close()
	return nil
}

// isHopeless takes the length of the system's queue.
func (l *lateness) isHopeless(queued int) bool {
	isGrowing, lasted := queued >= l.queued, time.Since(l.since)
	l.queued = queued
	if !isGrowing || lasted < burstTime && queued <= burstConns {
		return false
	}
	return l.hasLeavers || lasted/time.Duration(l.count)*time.Duration(queued) > maxQueueTime
}
