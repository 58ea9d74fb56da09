package checker

import (
	"slices"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

// Excuse names the broken assumption that lets a FRESH answer be older than the bound.
type Excuse string

// The excuses.
const (
	Unpublished      Excuse = "the change was not published in time"
	LongLag          Excuse = "the origin lagged by more than the promise covers"
	BeyondMaxLag     Excuse = "the origin lagged by more than max_lag"
	LateAndMissed    Excuse = "the origin lagged, and the node may have missed the event"
	LateAndFailing   Excuse = "the origin was late, cached, or restored, and also failed"
	CachedOrRestored Excuse = "the origin was cached or restored, and the node may have missed it"
	LateAndCurrent   Excuse = "a late origin hid a change from a current read"
	FrozenClient     Excuse = "a Redis client had not noticed its dead connection"
)

// Excused counts the reads with one excuse.
type Excused struct {
	Reads int `json:"reads"`
	// Oldest is the longest time in seconds since the successor was announced. For [Unpublished], it
	// counts from the commit.
	Oldest float64 `json:"oldest"`
}

// Excuses counts reads by their excuse.
type Excuses map[Excuse]Excused

// Add adds other counts.
func (e Excuses) Add(other Excuses) {
	for why, n := range other {
		e[why] = Excused{e[why].Reads + n.Reads, max(e[why].Oldest, n.Oldest)}
	}
}

// excuse returns why an answer that breaks no rule may be FRESH although it was replaced more than
// the bound ago, and its age. It returns "" for any other answer.
func (a *answer) excuse() (Excuse, time.Duration) {
	if a.State == history.Fresh && a.IsCurrent() && slices.ContainsFunc(a.events, a.misses) {
		return LateAndCurrent, a.Sent - a.announced
	}
	if a.State != history.Fresh || a.Sent <= a.replaced+a.Bound {
		return "", 0
	}
	age := a.Sent - max(a.replaced, a.announced)
	if age <= a.Bound {
		return Unpublished, a.Sent - a.replaced
	}
	if until, why := a.freshUntil(); a.Sent <= until {
		return why, age
	}
	return FrozenClient, age
}
