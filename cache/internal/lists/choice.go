package lists

import (
	"cmp"

	"github.com/tenantry/tenantry/cache/internal/clock"
	"github.com/tenantry/tenantry/cache/internal/table"
)

const (
	// A page costs the origin about as much as readsPerPage single reads, and a list whose pages are
	// unknown as readsPerList.
	readsPerPage, readsPerList = 4, 20
	// listedPerRead is the number of listed items that cost about one single read.
	listedPerRead = 50
	// smallList is the most entries of a list that a caller waits for.
	smallList = readsPerPage * listedPerRead
)

// Need describes items that the node must get from the origin.
type Need struct {
	Items int
	// Since is when they became due. A list that began later has not helped them.
	Since clock.Instant
	// OnDemand is set if only those are read that callers ask for.
	OnDemand bool
	// HasCaller is set if a caller waits, and IsDue if the list must be read anyway.
	HasCaller, IsDue bool
	// At is when the list would begin.
	At clock.Instant
}

// IsSmall reports whether a caller may wait for the list.
func (s *Schedule) IsSmall(entries int) bool { return s.Pages <= 1 && entries <= smallList }

// PrefersList reports whether the list is a better way to some items than single reads. The kind
// has that many entries in memory, and is in generation g.
func (s *Schedule) PrefersList(n *Need, entries int, g table.Generation) bool {
	isHopeless := s.Err != nil && s.Failures == 0
	switch {
	case n.HasCaller && s.refused: // an item would have no better chance
		return true
	case isHopeless, s.RetryAt(g) > n.At:
		return false
	case n.IsDue:
		return true
	case s.ReadAt >= n.Since:
		return false
	case n.OnDemand:
		return n.Items >= 2*max(int(s.Pages), 1) && 4*n.Items >= entries
	}
	cost := max(cmp.Or(readsPerPage*int(s.Pages), readsPerList), entries/listedPerRead)
	return n.Items > cost
}
