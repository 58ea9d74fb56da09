package dispatch

// source is a place that a miss can ask.
type source uint8

const (
	nobody source = iota
	// origin is the origin, through the cache of this node.
	origin
	// memory is the last resort of this node.
	memory
	// sharedOrigin is the origin for a node that does not have the tenant; see [sharedReads].
	sharedOrigin
	// owners are the other owners, one after the other.
	owners
	// leader is the same, but the first of them reads the tenant's lists for this node too.
	leader
)

// trigger says when a miss asks its second source. Each one includes those above it.
type trigger uint8

const (
	never trigger = iota
	// ifOriginIsDown leaves out a failure while the reads of this node queue for the origin.
	ifOriginIsDown
	// ifOriginFails leaves out an origin that lags behind an event. The second source may have missed
	// that event, and would trust the origin.
	ifOriginFails
	// ifUnavailable is any error that callers see as "unavailable".
	ifUnavailable
	// ifSlow also asks after hedgeDelay, and lets both run.
	ifSlow
	// ifWeak also asks after a weak answer.
	ifWeak
)

// plan says whom a miss asks first, whom second, and when. An [executor] runs it.
type plan struct {
	first, second source
	when          trigger
}

// situation has the facts that decide a plan.
type situation struct {
	isAlone  bool // another node has forwarded the read (C8), or there is no other owner
	forwards bool // this node is no owner
	// mayKnowMore is set if the first source may know of an event that the origin does not show yet,
	// and the caller depends on it.
	mayKnowMore bool
	hasLeader   bool // another owner reads the list that has the entry
}

// planFor returns the plan of a miss.
func planFor(s situation) plan {
	switch {
	case s.isAlone:
		return plan{origin, nobody, never}
	case s.forwards && s.mayKnowMore:
		return plan{owners, sharedOrigin, ifOriginFails}
	case s.forwards:
		return plan{owners, sharedOrigin, ifUnavailable}
	case s.mayKnowMore:
		return plan{origin, owners, ifOriginIsDown}
	case s.hasLeader:
		return plan{leader, origin, ifWeak}
	}
	return plan{origin, owners, ifSlow}
}
