package checker_test

import (
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/checker"
	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

const maxOutage = time.Hour

// expired returns a PROVISIONAL read of the first price, which was verified at 0.
func (s *story) expired() history.Read {
	r := s.value(1)
	r.State, r.Age = history.Provisional, s.Now()
	return r
}

func TestProvisionalNeedsAnOutageAndAnExpiredCriticalEntry(t *testing.T) {
	tell(t, func(s *story) {
		s.checker.MaxOutage = maxOutage
		end := s.Begin(history.Fault{Origin: true})
		s.at(ttl / 2)
		s.verdict("within its TTL", s.expired(), checker.RuleUnannounced)
		s.at(2 * ttl)
		s.verdict("expired", s.expired(), "")
		reference := s.expired()
		reference.Entry, reference.Number = profile, 3
		s.verdict("a reference entry", reference, checker.RuleUnannounced)
		s.checker.MaxOutage = 0
		s.verdict("without max_outage", s.expired(), checker.RuleUnannounced)
		s.checker.MaxOutage = maxOutage
		end()
		s.at(s.Now() + history.OriginRecovery + instant)
		s.verdict("after the outage", s.expired(), checker.RuleUnannounced)
	})
}

func TestFirstReadsEndEarly(t *testing.T) {
	tell(t, func(s *story) {
		s.checker.MaxOutage, s.checker.MaxLag = maxOutage, time.Second
		s.verdict("the activation", s.value(1), "")
		s.Begin(history.Fault{Origin: true})
		s.at(bound / 2)
		s.verdict("within the bound", s.expired(), checker.RuleUnannounced)
		s.at(time.Second + bound)
		s.verdict("without its second read", s.expired(), "")
	})
}

func TestProvisionalEndsAfterMaxOutage(t *testing.T) {
	tell(t, func(s *story) {
		s.checker.MaxOutage = maxOutage
		s.Begin(history.Fault{Origin: true})
		s.at(ttl*11/10 + maxOutage + bound)
		s.verdict("at the limit", s.expired(), "")
		s.at(s.Now() + instant)
		s.verdict("after the limit", s.expired(), checker.RuleOutage)
	})
}

func TestProvisionalInAnOutageFollowsLostEvents(t *testing.T) {
	tell(t, func(s *story) {
		s.checker.MaxOutage = maxOutage
		s.Begin(history.Fault{Origin: true})
		s.at(2 * ttl)
		s.Begin(history.Fault{Loses: true})
		s.change(2, false, 0)
		s.at(s.Now() + bound)
		s.verdict("at the bound", s.expired(), "")
		s.at(s.Now() + instant)
		s.verdict("after the bound", s.expired(), checker.RuleOutage)
	})
}

func TestSlowOriginIsAnOutage(t *testing.T) {
	tell(t, func(s *story) {
		s.checker.MaxOutage = maxOutage
		waited := func() history.Read {
			r := s.expired()
			r.Source = history.SourceOrigin
			return r
		}
		s.at(2 * ttl)
		early := waited()
		s.at(s.Now() + history.LongWait + instant)
		s.verdict("without evidence", waited(), checker.RuleState)
		s.OriginSlow(history.LongWait)
		s.verdict("after a long wait", waited(), "")
		s.verdict("before that wait", early, checker.RuleState)
		s.at(s.Now() + history.OriginRecovery + instant)
		s.verdict("long after it", waited(), checker.RuleState)
	})
}
