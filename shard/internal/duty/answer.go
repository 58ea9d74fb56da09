package duty

// Request asks the leader for one list.
type Request struct {
	// Renewal is set if that owner has a current list, and needs the next one.
	Renewal bool
}

// Reply is the answer of a leader. If it is not Loading, the other owner reads each list that is
// not Ready.
type Reply struct {
	// Refused is set if this node is not the leader. The other owner then asks the next one.
	Refused bool
	// Ready names the kinds to import.
	Ready []string
	// Loading is set if more lists will follow.
	Loading bool
	// Hold is set if the reply should wait a moment for them.
	Hold bool
}

// Answer returns the reply to another owner, whose requests are keyed by the name of the kind.
func Answer(s *Snapshot, requests map[string]Request) Reply {
	if !s.Leads() {
		return Reply{Refused: true}
	}
	if s.Tenant.State == Subscribing || !s.Bus.Proven {
		return Reply{Loading: true, Hold: true}
	}
	var r Reply
	onlySpare := true
	for i := range s.Lists {
		l := &s.Lists[i]
		request, isAsked := requests[l.Kind.Name]
		if !isAsked {
			continue
		}
		horizon := s.Now
		if request.Renewal {
			horizon += min(maxRenewalSkew, l.Kind.TTL/10)
		}
		mayNotExist := l.Err != nil && s.Tenant.State != Live
		switch {
		case l.Failures > 0 && l.RetryAt != 0: // the other owner may have better luck
		case l.DueAt <= horizon, l.Fetching, mayNotExist:
			r.Loading = true
			onlySpare = onlySpare && l.isSpare()
		case l.Current:
			r.Ready = append(r.Ready, l.Kind.Name)
		}
	}
	// Spare lists come last in a recovery, so they must not hold back those that are ready.
	r.Hold = r.Loading && (!onlySpare || len(r.Ready) == 0)
	return r
}

// Leads reports whether this node reads for the other owners: it has no leader, and the bus follows
// the tenant or probably will in a moment.
func (s *Snapshot) Leads() bool {
	hasBus := s.Bus.Proven || s.Bus.isReconnecting()
	switch {
	case s.Leaders > 0, s.Bus.Replicated, !hasBus:
		return false
	case s.Tenant.State == Subscribing:
		return !s.Tenant.Denied && s.Tenant.InState < BusPatience
	}
	return s.Tenant.State != Draining
}
