package session

import (
	"errors"
	"fmt"
	"net/http"
	"slices"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// processHeader has an ID that is new at each start of a node. Nodes before 0.5.0 send none.
const processHeader = "Tenantry-Process"

var errStranger = errors.New("an unknown process answers at the address")

// expect takes the process of a member from a new ring. The ring of a node before 0.5.0 names none.
// Then the first session shows the process, and another one needs a ring from after it appeared.
func (l *link) expect(m *tenantryv1.RingMember, afterStranger bool) {
	if m.ProcessId != nil || (afterStranger && l.session.Load() == nil) {
		l.process.Store(m.ProcessId)
	}
}

// checkPong returns an error unless a pong comes from the process that the ring names.
func (s *Session) checkPong(pong *tenantryv1.SessionPong) error {
	at := s.Address
	if at.isConfigured() {
		return nil
	}
	if pong.GetNode() != at.Member {
		return at.stranger()
	}
	switch want := at.process.Load(); {
	case want == nil:
		at.process.CompareAndSwap(nil, new(s.process))
	case *want != s.process:
		return at.stranger()
	}
	return nil
}

// CheckHeader returns an error unless a response from the address of a member comes from the
// process of its session. Each new connection may lead to another one.
func (s *Session) CheckHeader(h http.Header) error {
	if s.Address.isConfigured() || h.Get(processHeader) == s.process {
		return nil
	}
	return s.Address.stranger()
}

// CheckName completes [Session.CheckHeader] for a member without an ID. Its answer may name any
// member of the ring, because a forwarded answer names the owner.
func (s *Session) CheckName(node string) error {
	if !s.hasOnlyName() || node == "" || findMember(s.pool.routes.Load().ring, node) != nil {
		return nil
	}
	return s.Address.stranger()
}

// hasOnlyName reports whether the trust in a session rests on a name, which may repeat.
func (s *Session) hasOnlyName() bool { return !s.Address.isConfigured() && s.process == "" }

// authority ranks the sources of a ring: configured addresses first, then nodes that know IDs.
func (s *Session) authority() (rank int) {
	if s.Address.isConfigured() {
		rank += 2
	}
	if s.process != "" {
		rank++
	}
	return rank
}

// voters returns the sessions that choose the ring, by falling authority. Members with only a name
// cannot outvote a configured address.
func voters(sessions []*Session) []*Session {
	all := slices.DeleteFunc(slices.Clone(sessions), func(s *Session) bool {
		return s.Lease().Epoch == 0 || !s.live.Load()
	})
	slices.SortStableFunc(all, func(a, b *Session) int { return b.authority() - a.authority() })
	if len(all) > 0 && all[0].Address.isConfigured() {
		return slices.DeleteFunc(all, (*Session).hasOnlyName)
	}
	return all
}

func (a Address) isConfigured() bool { return a.Member == "" }

func (a Address) stranger() error { return fmt.Errorf("%w of %q", errStranger, a.Member) }

// findMember returns the member with a name, or nil.
func findMember(ring *tenantryv1.Ring, name string) *tenantryv1.RingMember {
	for _, m := range ring.GetMembers() {
		if m.GetName() == name {
			return m
		}
	}
	return nil
}
