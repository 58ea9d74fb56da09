package duty

import (
	"time"

	"github.com/tenantry/tenantry/cache"
)

// Result is the outcome of a question to other nodes.
type Result uint8

const (
	// Pending means that the node has not asked yet, or that the leader still loads.
	Pending Result = iota
	// NoAnswer means that each leader was silent, refused, or broke off its export.
	NoAnswer
	// Exhausted means that the other nodes have given all they have.
	Exhausted
)

// Attempts holds the last result for each need of a task.
type Attempts map[need]attempt

// need is one due read of a list. The answer to one says nothing about the next: a leader that has
// sent a list makes its second read too, and one that lacks an unread list reads it for a client.
type need struct {
	kind   *cache.Kind
	dueAt  time.Duration
	unread bool
}

func (s *Snapshot) need(l *List) need {
	return need{kind: l.Kind, dueAt: l.DueAt, unread: l.isUnread(s.Now)}
}

type attempt struct {
	result          Result
	wasReconnecting bool // when the question left
}

// Record notes the result of a question for some lists of the snapshot that has led to it.
func (a Attempts) Record(s *Snapshot, lists []List, r Result) {
	for i := range lists {
		a[s.need(&lists[i])] = attempt{result: r, wasReconnecting: s.Bus.isReconnecting()}
	}
}
