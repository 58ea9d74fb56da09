package checker_test

import (
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/checker"
	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

// decided returns a FRESH decision whose inputs are the entry other, except for one that is the
// price. The first commits of both allow it.
func (s *story) decided(input string, reasons ...string) history.Read {
	r, d := s.value(0), &history.Decision{
		Role: other, Cost: other, Balance: other, CostNumber: 2, BalanceNumber: 2,
		Allowed: len(reasons) == 0, Reasons: reasons,
	}
	switch r.Entry, r.Decision = other, s.AddDecision(d); input {
	case "user":
		r.Entry = price
	case "role":
		d.Role = price
	case "cost":
		d.Cost, d.CostNumber = price, 1
	case "balance":
		d.Balance, d.BalanceNumber = price, 1
	}
	return r
}

func TestEachInputKeepsThePromise(t *testing.T) {
	for input, reasons := range map[string][]string{
		"user": nil, "role": nil, "cost": nil, "balance": {"credits_insufficient"},
	} {
		tell(t, func(s *story) {
			s.change(2, true, 0)
			s.at(bound)
			s.verdict(input+" at the bound", s.decided(input, reasons...), "")
			s.at(bound + instant)
			r := s.decided(input, reasons...)
			s.verdict(input+" after the bound", r, checker.RuleFresh)
			r.State = history.Stale
			s.verdict(input+" as STALE", r, checker.RuleKnownOld)
		})
	}
}

func TestDecisionsFollowFromTheirInputs(t *testing.T) {
	tell(t, func(s *story) {
		s.verdict("too few credits", s.decided("balance"), checker.RuleDecision)
		for _, reason := range []string{
			"user_unknown", "user_inactive", "operation_not_permitted", "operation_not_configured",
			"balance_unknown", "credits_insufficient",
		} {
			s.verdict(reason, s.decided("user", reason), checker.RuleDecision)
		}
		s.change(2, false, 0) // #4 permits nothing
		s.verdict("a changed role", s.decided("role", "operation_not_permitted"), "")
		s.change(3, false, 0) // #5 is suspended
		r := s.decided("user", "user_inactive")
		s.verdict("a suspended user", r, "")
		s.DecisionOf(&r).Allowed = true
		s.verdict("allowed with a reason", r, checker.RuleDecision)
	})
}

func TestOnlyReadsGetAReplacedVersion(t *testing.T) {
	tell(t, func(s *story) {
		s.changeLate(2, true, history.Delays{Lag: maxLag})
		s.at(15 * time.Second)
		read, decision := s.value(1), s.decided("role")
		read.State, decision.State = history.Stale, history.Stale
		s.verdict("a read", read, "")
		s.verdict("a decision", decision, checker.RuleKnownOld)
	})
}
