package checker_test

import (
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/checker"
	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

const grace = 7 * time.Second

// tellWithGrace is like tell for nodes with a grace.
func tellWithGrace(t *testing.T, steps func(s *story)) {
	tell(t, func(s *story) {
		s.checker.Grace = grace
		steps(s)
	})
}

// blackout cuts the nodes off from the origin and from events.
func (s *story) blackout() (end func()) {
	return s.Begin(history.Fault{Origin: true, Loses: true})
}

// unverified makes an answer PROVISIONAL. It was verified at 0.
func unverified(r history.Read) history.Read {
	r.State = history.Provisional
	r.Age = r.Sent
	return r
}

func TestGraceCountsFromAMissedChange(t *testing.T) {
	changes := map[string]func(*story){
		"an event": func(s *story) { s.change(3, false, 0) },
		"a COMMIT": func(s *story) { s.commit(3, 0) },
	}
	answers := map[string]func(*story) history.Read{
		"a value":          func(s *story) history.Read { return s.value(1) },
		"a yes":            func(s *story) history.Read { return s.decided("role") },
		"an event's value": func(s *story) history.Read { return s.value(s.change(2, false, 0)) },
		"an absence": func(s *story) history.Read {
			s.change(2, true, -1)
			r := s.value(0)
			r.Result = history.Absent
			return r
		},
	}
	for cause, change := range changes {
		for name, answer := range answers {
			t.Run(name+" after "+cause, func(t *testing.T) {
				tellWithGrace(t, func(s *story) {
					r := answer(s)
					s.at(20 * time.Second)
					s.blackout()
					change(s)
					r.Sent = s.Now() + grace
					r.Done = r.Sent + time.Second
					s.verdict("at the end of the grace", unverified(r), "")
					r.Sent += instant
					s.verdict("after it", unverified(r), checker.RuleGrace)
				})
			})
		}
	}
}

func TestGraceEndsWithMaxStale(t *testing.T) {
	tell(t, func(s *story) {
		s.checker.Grace = time.Hour
		s.blackout()
		s.change(2, false, 0)
		s.at(maxStale)
		s.verdict("at max_stale", s.expired(), "")
		s.at(maxStale + instant)
		s.verdict("after it", s.expired(), checker.RuleGrace)
	})
}

func TestGraceEndsForAValueThatIsStillRight(t *testing.T) {
	tellWithGrace(t, func(s *story) {
		s.blackout()
		s.PostgresDown()
		s.at(grace - instant)
		s.verdict("soon after the last proof", s.expired(), "")
		s.at(grace)
		s.verdict("a grace after the last proof", s.expired(), checker.RuleGrace)
	})
	tellWithGrace(t, func(s *story) {
		s.Begin(history.Fault{Origin: true})
		s.at(ttl + grace)
		s.verdict("soon after the TTL", s.expired(), "")
		s.at(2 * ttl)
		s.verdict("long after the TTL", s.expired(), checker.RuleGrace)
		s.checker.MaxOutage = maxOutage
		s.verdict("within max_outage", s.expired(), "")
	})
}

func TestGraceNeedsAnOutage(t *testing.T) {
	tellWithGrace(t, func(s *story) {
		s.verdict("without a fault", s.expired(), checker.RuleUnannounced)
		end := s.blackout()
		s.verdict("in an outage", s.expired(), "")
		end()
		s.Begin(history.Fault{Loses: true})
		s.at(history.OriginRecovery + instant)
		s.verdict("without only Redis", s.expired(), checker.RuleUnannounced)
		s.OriginSlow(history.LongWait)
		s.verdict("with a slow origin", s.expired(), "")
	})
}

func TestGraceCoversNoDemandAndNoCopy(t *testing.T) {
	tellWithGrace(t, func(s *story) {
		s.blackout()
		s.change(2, false, 0)
		s.at(grace)
		for name, plain := range map[string]history.Read{
			"a read": s.expired(), "a decision": unverified(s.decided("role")),
		} {
			if !s.checker.NeedsGrace(&plain) {
				t.Errorf("%s does not count as a use of the grace", name)
			}
			r := plain
			r.Current = true
			s.verdict(name+" with current", r, checker.RuleCurrent)
			r = plain
			r.MaxAge = time.Hour
			s.verdict(name+" with a maximum age", r, checker.RuleMaxAge)
			r = plain
			r.Source = history.SourceNear
			s.verdict(name+" from a copy", r, checker.RuleState)
		}
		if r := unverified(s.value(4)); s.checker.NeedsGrace(&r) {
			t.Error("an event's value counts as a use of the grace")
		}
	})
}

func TestGraceCoversNoValueThatIsKnownToBeOld(t *testing.T) {
	for _, critical := range []bool{true, false} {
		tellWithGrace(t, func(s *story) {
			s.Kinds[0].Critical = critical
			s.verdict("the activation", s.value(1), "")
			s.at(bound)
			s.commit(2, 0)
			s.at(2*bound + instant)
			s.blackout()
			s.verdict("a read", s.expired(), checker.RuleKnownOld)
			s.verdict("a yes", unverified(s.decided("role")), checker.RuleKnownOld)
		})
	}
}
