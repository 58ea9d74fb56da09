package dispatch

import (
	"bytes"
	"errors"

	"github.com/tenantry/tenantry/cache"
)

// This file gives a decision both values of an input on which two nodes differ. It says yes only if
// both would.

// IsInDispute reports whether the origin contradicts an event. The sides of a stand-in are no
// dispute, because they cannot come to agree while the origin fails.
func (r *Result) IsInDispute() bool { return r.Origin != nil && !r.StandsIn }

// joinSides answers a decision with an event that only another node has received. That node does
// not say whether the origin contradicts it, so this node has read that side itself.
func joinSides(event *cache.Answer, origin *Result, opts cache.ReadOptions) (Result, error) {
	isNewer := event.Versioned && origin.Versioned && origin.Version > event.Version
	switch {
	case isSame(sideOf(event), sideOf(&origin.Answer)), isNewer:
		return *origin, nil
	case !opts.BothSides, origin.Origin != nil:
		return Result{}, cache.ErrBehind
	}
	event.Origin = new(sideOf(&origin.Answer))
	event.State = max(event.State, origin.State)
	return Result{Answer: *event}, nil
}

// joinWeak is [executor.join] for an input of a decision. Nobody knows which value is right.
func joinWeak(kept, beaten Reply[Result]) Reply[Result] {
	var sides []cache.Side
	if ruledOut, ok := errors.AsType[*missedChangeError](beaten.Err); ok {
		sides = append(sides, ruledOut.value)
	} else if beaten.Err == nil {
		sides = append(sides, sideOf(&beaten.Value.Answer))
	}
	if beaten.Value.Origin != nil {
		sides = append(sides, *beaten.Value.Origin)
	}
	for _, side := range sides {
		if err := kept.Value.addSide(side); err != nil {
			return Failure[Result](err)
		}
	}
	return kept
}

// addSide gives a weak answer another node's value, if that differs. There is no room for a third.
func (r *Result) addSide(other cache.Side) error {
	switch {
	case isSame(other, sideOf(&r.Answer)):
	case r.Origin == nil:
		r.Origin = &other
		r.StandsIn = true
	case !isSame(other, *r.Origin):
		return cache.ErrBehind
	}
	return nil
}

func sideOf(a *cache.Answer) cache.Side { return cache.Side{Value: a.Value, Absent: a.Absent} }

func isSame(a, b cache.Side) bool { return a.Absent == b.Absent && bytes.Equal(a.Value, b.Value) }
