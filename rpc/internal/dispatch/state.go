package dispatch

import "github.com/tenantry/tenantry/rpc/internal/request"

// State names what another node had of an entry, as its token does. It lets the hot cache order
// answers that overtake each other. The zero value is in no order with any other.
type State struct{ of keyState }

// EntryID returns the number by which a [State] names its entry. Entries can share one.
func EntryID(k request.Key) uint64 { return hashKey(k) }

// EntryID returns the number of the entry.
func (s State) EntryID() uint64 { return s.of.entry }

// IsAtLeast reports whether a state is known to be the same as another one, or to have replaced it.
// Only the states of one process are in order. A version alone is not enough, because a restored
// origin has lower ones.
func (s State) IsAtLeast(other State) bool {
	a, b := &s.of, &other.of
	isComparable := a.processID == b.processID && a.processID != 0
	isLater := a.asOf == b.asOf || a.asOf >= b.readBy
	hasLowerVersion := a.versioned && a.version < b.version
	return isComparable && isLater && !hasLowerVersion
}

// OwnerState returns the state of another node's answer, or of its copy.
func (r *Result) OwnerState() State {
	if r.Remote == nil {
		return State{}
	}
	return State{r.Remote.state}
}

// States returns the states of the inputs of a decision. It ignores the count of the token, which
// is too small for a batch.
func (c *CombinedFreshness) States() (states []State) {
	rest := c.token[min(len(c.token), tokenHeader):]
	for len(rest) > 0 {
		var s State
		var err error
		if rest, err = s.of.decode(rest); err != nil {
			return nil
		}
		states = append(states, s)
	}
	return states
}
