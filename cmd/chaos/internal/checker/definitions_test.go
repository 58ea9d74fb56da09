package checker_test

import (
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/checker"
	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

// amount returns a read of the price at a node.
func (s *story) amount(node uint8, amount uint64) history.Read {
	r := s.value(0)
	r.Node = node
	r.Number = r.Unscale(amount)
	return r
}

func TestNodeAnswersWithItsOwnDefinition(t *testing.T) {
	tell(t, func(s *story) {
		s.Redefine(history.WholeCluster, history.Scaled)
		done := s.Redefine(0, history.Scaled)
		s.verdict("old, during the change", s.amount(0, 1), "")
		s.verdict("new, during the change", s.amount(0, history.Scale), "")
		done()
		s.at(instant)
		s.verdict("old, after the change", s.amount(0, 1), checker.RuleOtherDefinition)
		s.verdict("new, after the change", s.amount(0, history.Scale), "")
		s.verdict("old, at the next node", s.amount(1, 1), "")
		s.verdict("new, at the next node", s.amount(1, history.Scale), checker.RuleOtherDefinition)

		r := s.decided("user")
		r.Unscale(2 * history.Scale)
		s.verdict("a decision", r, "")
		r.Unscale(2)
		s.verdict("a decision from both", r, checker.RuleMixedDefinitions)
	})
}

func TestCopiesEndAfterTheLastNodeHasChanged(t *testing.T) {
	for protocol, copies := range map[history.Protocol]uint32{
		history.GoLibrary: 0, history.TypeScript: 0, history.GoRedis: 1, history.Rueidis: 1,
	} {
		tell(t, func(s *story) {
			old := func() history.Read {
				r := s.amount(0, 1)
				r.Protocol, r.Copies = protocol, copies
				return r
			}
			done := s.Redefine(history.WholeCluster, history.Scaled)
			s.at(time.Minute)
			done()
			s.at(time.Minute + bound + protocol.Slack())
			s.verdict(protocol.String()+" in time", old(), "")
			s.at(s.Now() + instant)
			s.verdict(protocol.String()+" too late", old(), checker.RuleOldDefinition)
			s.Redefine(history.WholeCluster, history.Plain)
			s.verdict(protocol.String()+" on the way back", old(), "")
		})
	}
}
