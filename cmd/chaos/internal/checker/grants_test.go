package checker_test

import (
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/checker"
	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

func TestConfirmedNoMissesNoGrant(t *testing.T) {
	for _, input := range []string{"user", "balance"} {
		tell(t, func(s *story) {
			no := func() history.Read {
				r := s.decided(input, input+"_unknown")
				if input == "balance" {
					s.DecisionOf(&r).BalanceNumber = 0
				}
				r.AfterGrant = true
				return r
			}
			s.Committing(map[int]history.Commit{0: s.Draft(0, 2, true)})()
			s.at(time.Second)
			s.verdict(input+" is absent", no(), "")
			committed := s.Committing(map[int]history.Commit{0: s.Draft(0, 3, false)})
			s.at(2 * time.Second)
			s.verdict(input+" during COMMIT", no(), "")
			committed()
			s.at(3 * time.Second)
			late := no()
			late.Age = 3 * time.Second
			s.verdict(input+" after COMMIT", late, checker.RuleGrant)
			late.AfterGrant = false
			s.verdict(input+" without a confirmation", late, "")
			late.AfterGrant = true
			s.Begin(history.Fault{Type: "trigger-off", Loses: true})
			s.verdict(input+" without triggers", late, "")
		})
	}
}
