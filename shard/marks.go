package shard

import (
	"context"
	"sync"
	"time"
)

// marks are the last marks of a bus connection, a ring buffer.
type marks struct {
	mu     sync.Mutex
	ring   [maxMarks]markArrival
	number int
	// first is the number of the first mark since the last reconnect.
	first int
}

// maxMarks is the number of marks to remember. A node gets one or two each second. A watch that
// continues at an older mark gets a reset.
const maxMarks = 128

type markArrival struct {
	mark uint64
	at   time.Duration
	// isDoubtDue is [subscriber.ConnStatus.DoubtDue] at that time.
	isDoubtDue bool
}

func (m *marks) add(a markArrival) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ring[m.number%maxMarks] = a
	m.number++
}

// last returns the last mark, or the zero value.
func (m *marks) last() markArrival {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ring[(m.number+maxMarks-1)%maxMarks]
}

// position returns the mark at which a watch may go on at another node, or 0. It is 0 before a
// second doubt. The other node may have had its own already, and would never send the reset.
func (m *marks) position() uint64 {
	last := m.last()
	if last.isDoubtDue {
		return 0
	}
	return last.mark
}

// age returns the time since a mark first arrived.
func (m *marks) age(mark uint64, now time.Duration) (age time.Duration, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, a := range m.ring {
		if a.mark == mark && mark != 0 && now-a.at >= age {
			age, ok = now-a.at, true
		}
	}
	return age, ok
}

// noteReconnect records that later marks may come from another server.
func (m *marks) noteReconnect() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.first = m.number
}

// sinceReconnect reports whether a mark has arrived since the last reconnect, and whether none has.
func (m *marks) sinceReconnect(mark uint64) (found, empty bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for n := m.number - 1; n >= max(m.first, m.number-maxMarks) && !found; n-- {
		found = m.ring[n%maxMarks].mark == mark
	}
	return found, m.first == m.number
}

// sharesBus reports whether another node, whose last mark is given, follows the same servers. One
// address may lead two nodes to different masters for a while. A fence at the old one says nothing
// about the events at the new one (C7). If either node gets no marks, the result is true.
func (c *busConn) sharesBus(ctx context.Context, mark uint64) bool {
	if found, _ := c.marks.sinceReconnect(mark); found || mark == 0 {
		return true
	}
	if c.fence(ctx) != nil { // the mark may be on its way
		return false
	}
	found, empty := c.marks.sinceReconnect(mark)
	return found || empty
}

// Mark implements [subscriber.Handler].
func (n *Node) Mark(conn int, mark uint64) {
	c := n.conns[conn]
	c.marks.add(markArrival{mark: mark, at: n.Now(), isDoubtDue: c.status().DoubtDue})
}
