package duty

import "slices"

// Action is the next step for a list.
type Action uint8

const (
	// Rest leaves the list as it is.
	Rest Action = iota
	// WaitForBus puts the list off until the bus is back.
	WaitForBus
	// AskLeader has the leader read the list, and imports the result.
	AskLeader
	// Import takes the list from any node that has a current one. Nobody reads it for this node.
	Import
	// Read reads the list from the origin.
	Read
)

// Plan is the decision for a tenant.
type Plan struct {
	// Actions has the action for each list of the snapshot.
	Actions []Action
	// Handoff is set if the tenant moves here. Its task imports the entries outside of lists too, and
	// leaves all else to the next one.
	Handoff bool
	// Urgency is the highest urgency of a list.
	Urgency Urgency
	// Left counts the lists that are missing or in doubt, apart from the unread ones.
	Left int
	// Loaded is set if the tenant may be live: each list has been read, and none that is left fails.
	Loaded bool
	// Verify is set if no list is left, but the tenant does not count as verified yet.
	Verify bool
}

// IsDue reports whether the plan needs a worker.
func (p *Plan) IsDue() bool {
	isWork := func(a Action) bool { return a != Rest && a != WaitForBus }
	return p.Handoff || p.Verify || slices.ContainsFunc(p.Actions, isWork)
}

// Select returns those lists of the plan's snapshot that have an action.
func (p *Plan) Select(lists []List, a Action) (selected []List) {
	for i, action := range p.Actions {
		if action == a {
			selected = append(selected, lists[i])
		}
	}
	return selected
}

// Urgency orders the due lists, within a tenant and between tenants.
type Urgency uint8

const (
	// NotDue lists need nothing from the loader now.
	NotDue Urgency = iota
	// Spare lists are in doubt, and only clients of other tenants have read their kind.
	Spare
	// Wanted are all other due lists.
	Wanted
)

// Decide returns the next action for each list of a tenant.
func Decide(s *Snapshot) Plan {
	p := Plan{Actions: make([]Action, len(s.Lists)), Loaded: s.IsSubscribed()}
	for i := range s.Lists {
		l := &s.Lists[i]
		p.Urgency = max(p.Urgency, s.urgency(l))
		if l.Current || l.isUnread(s.Now) {
			continue
		}
		p.Left++
		if l.ReadAt == 0 || l.Failures > 0 {
			p.Loaded = false
		}
	}
	p.Verify = s.IsSubscribed() && p.Left == 0 && !s.Tenant.Verified
	// The leader of a standby has only just begun to read, and a second export costs a second proof.
	awaitsLeader := s.Leaders > 0 && s.Tenant.IsRoutine(s.Lists)
	p.Handoff = s.Tenant.Arriving && !awaitsLeader

	isRecovering := !s.Tenant.Verified && (p.Urgency != NotDue || p.Verify)
	for i := range s.Lists {
		l := &s.Lists[i]
		isNext := p.Urgency != NotDue && s.urgency(l) == p.Urgency
		action := s.wayTo(l, p.Handoff)
		// An unread list comes along from another node, but is not worth a request to the origin.
		comesAlong := isRecovering && l.isUnread(s.Now) && action != Read
		if isNext || comesAlong {
			p.Actions[i] = action
		}
	}
	return p
}

// wayTo returns the next step on the way to a list that the node wants.
func (s *Snapshot) wayTo(l *List, isHandoff bool) Action {
	last := s.Attempts[s.need(l)]
	isLive := s.Tenant.State == Live
	switch {
	case !s.IsSubscribed():
		return WaitForBus
	case isHandoff:
		return Import
	case l.Direct, l.Fetching: // an import cannot replace that request
		return Read
	case last.result == Exhausted:
		return Read
	case s.Leaders > 0 && last.result == Pending:
		return AskLeader
	case s.Leaders > 0 && last.wasReconnecting && isLive:
		// The leader is probably just as busy, and an import may have failed for lack of a fence.
		// Until the proof, a list from the origin would not be fresh either.
		return WaitForBus
	case !l.Current && (isLive || l.Failures > 0): // a new tenant has just tried its handoff
		return Import
	}
	return Read
}

func (s *Snapshot) urgency(l *List) Urgency {
	switch {
	case l.DueAt > s.Now, s.Tenant.State == Draining:
		return NotDue
	case l.Current && s.Leaders == 0: // the cache renews it
		return NotDue
	case l.isSpare():
		return Spare
	}
	return Wanted
}

// IsSubscribed reports whether a list is worth getting now. After a doubt, a live tenant waits for
// a proof or a confirmation, because the reconnect begins another generation.
func (s *Snapshot) IsSubscribed() bool {
	if s.Tenant.State == Live {
		return s.Bus.Proven || s.Tenant.Confirmed
	}
	return s.Tenant.State == Loading
}

// IsRoutine reports whether the import of some lists may wait for the next regular proof of the
// database, because it only renews them or fills a standby.
func (t *Tenant) IsRoutine(lists []List) bool {
	isUrgent := func(l List) bool {
		isAwaited := !l.Current && !t.Standby
		return isAwaited || !l.Kind.IsQueried()
	}
	return len(lists) > 0 && !slices.ContainsFunc(lists, isUrgent)
}
