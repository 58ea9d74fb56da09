package subscriber

import (
	"strconv"
	"strings"
	"sync"
	"time"
)

// In a move, the address of [ModeStandalone] leads to another server while the old one lives on:
//
//  1. The nodes follow the address, doubt, and verify their data.
//  2. A publisher keeps its connection. The old server acknowledges events that no node gets.
//  3. The old server ends, and the publisher follows. No node sees a sign of the lost events.
//
// So the nodes doubt a second time, after step 3. They do not do so at the same moment, so
// [ConnStatus.DoubtDue] says which of them may still have the old values (C7).

const (
	// secondDoubtDelay covers the 30 s that Kubernetes gives a pod to end.
	secondDoubtDelay = time.Minute
	// sameMove is how far the times of two nodes may differ for one move. Without it, the delay of
	// each mark would put the doubt off. With a heartbeat it stays below the bound, because a copy
	// relies on no node being further behind another.
	sameMove = 2 * time.Second
	// dueStart separates the token of a mark from the milliseconds until the second doubt. It is not
	// noteStart, so older subscribers see a mark like any other.
	dueStart = "+"
)

// secondDoubt is the time of a subscriber's second doubt. Each attachment that began before that
// time doubts then. Only the last move counts, because its doubt covers the earlier ones.
type secondDoubt struct {
	mu  sync.Mutex
	due time.Time // zero before the first move
}

func (s *secondDoubt) dueAt() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.due
}

// schedule records a move that this subscriber has seen.
func (s *secondDoubt) schedule() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.due = time.Now().Add(secondDoubtDelay)
}

// announcement returns the end of a mark while the doubt is to come, and otherwise "". It reaches
// the nodes that did not see the move, such as one that has started since.
func (s *secondDoubt) announcement() string {
	left := time.Until(s.dueAt())
	if left <= 0 {
		return ""
	}
	return dueStart + strconv.FormatInt(left.Milliseconds(), 10)
}

// adopt takes the time from a mark that announces an unknown move.
func (s *secondDoubt) adopt(mark string) {
	_, text, _ := strings.Cut(mark, dueStart)
	if text == "" || strings.Contains(mark, noteStart) {
		return
	}
	millis, err := strconv.ParseInt(text, 10, 64)
	if err != nil || millis < 0 || millis > secondDoubtDelay.Milliseconds() {
		return
	}
	due := time.Now().Add(time.Duration(millis) * time.Millisecond)
	s.mu.Lock()
	defer s.mu.Unlock()
	if due.After(s.due.Add(sameMove)) {
		s.due = due
	}
}

// hasLeftLiveServer reports whether the attachment has ended although its server still answered.
// A server that dies, freezes, or restarts answers no PING that was sent after the missing beat.
// One that was demoted goes on acknowledging events.
func (a *attachment) hasLeftLiveServer(cause Cause) bool {
	if _, hasOneAddress := a.link.(*endpointLink); !hasOneAddress {
		return false
	}
	isOvertaken := cause == CauseBeat && a.beats.missesBefore(a.dispatcher.lastPing)
	return isOvertaken || cause == CauseRole
}

// raiseSecondDoubt raises the second doubt if it is due. The connection stays, because a reconnect
// would lose events, and a late origin could then hide their changes.
func (d *dispatcher) raiseSecondDoubt() {
	if !d.isDoubtDue() || time.Now().Before(d.secondDoubt.dueAt()) {
		return
	}
	d.noteVerified() // first, so that a new generation follows each status with DoubtDue
	d.log.Info("verifying all data again, because the address of the bus moved a minute ago, "+
		"and the old server may have taken events since", "conn", d.id)
	d.handler.Doubt(d.id, CauseTopology)
}

// isDoubtDue reports whether the connection has yet to raise a second doubt.
func (c *conn) isDoubtDue() bool {
	due := c.secondDoubt.dueAt()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.verifiedSince.Before(due)
}

// noteVerified records that all tenants of the connection are about to begin a generation.
func (c *conn) noteVerified() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.verifiedSince = time.Now()
}
