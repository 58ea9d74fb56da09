package checker_test

import (
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/checker"
	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

func current(r history.Read, state history.State) history.Read {
	r.Current, r.State = true, state
	return r
}

func TestCurrentHasABoundOfZero(t *testing.T) {
	for name, change := range map[string]func(*story){
		"event": func(s *story) { s.change(2, true, time.Second) },
		"COMMIT": func(s *story) {
			defer s.Committing(map[int]history.Commit{0: s.Draft(0, 2, true)})()
			s.at(time.Second)
		},
	} {
		tell(t, func(s *story) {
			change(s)
			s.verdict("at the "+name, current(s.value(1), history.Fresh), "")
			s.at(time.Second + instant)
			for _, r := range []history.Read{
				s.value(1), s.decided("user"), s.decided("role"), s.decided("cost"),
				s.decided("balance", "credits_insufficient"),
			} {
				s.verdict("asked after the "+name, current(r, history.Fresh), checker.RuleCurrent)
				r.SaysCurrent = true
				s.verdict("claimed after the "+name, r, checker.RuleCurrent)
			}
		})
	}
}

func TestCurrentHasNoFallback(t *testing.T) {
	tell(t, func(s *story) {
		s.checker.MaxOutage = time.Hour
		s.at(ttl)
		s.Begin(history.Fault{Origin: true})
		s.verdict("in an outage", current(s.value(1), history.Provisional), checker.RuleCurrent)
		for _, r := range []history.Read{s.value(1), s.decided("user")} {
			s.verdict("STALE", current(r, history.Stale), checker.RuleCurrent)
			r.Source = history.SourceNear
			s.verdict("a copy", current(r, history.Fresh), checker.RuleCurrent)
		}
	})
}

func TestCurrentAfterAReplay(t *testing.T) {
	tell(t, func(s *story) {
		old := s.change(2, false, 0)
		s.at(time.Second)
		s.change(3, false, 0)
		s.at(2 * time.Second)
		s.verdict("in order", current(s.value(old), history.Provisional), checker.RuleCurrent)
		s.PublishStarted(0, history.Event{Commit: 1, First: s.Now(), Sets: true})
		s.verdict("replayed", current(s.value(old), history.Provisional), "")
		s.verdict("replayed and FRESH", current(s.value(old), history.Fresh), checker.RuleCurrent)
	})
}

func TestCurrentBehindALateOrigin(t *testing.T) {
	for versioned, want := range map[bool]checker.Rule{false: "", true: checker.RuleCurrent} {
		tell(t, func(s *story) {
			s.changeLate(2, versioned, history.Delays{Lag: time.Second})
			s.at(12 * time.Second)
			s.verdict("an event during the lag", current(s.value(1), history.Fresh), want)
			s.change(3, false, 0)
			s.at(13 * time.Second)
			s.verdict("an event after it", current(s.value(1), history.Fresh), checker.RuleCurrent)
		})
	}
}

// A node ignores an event whose version shows that it is late.
func TestCurrentAfterALateVersion(t *testing.T) {
	for versioned, want := range map[bool]checker.Rule{false: checker.RuleCurrent, true: ""} {
		tell(t, func(s *story) {
			s.Commit(0, 2, false)
			s.Commit(0, 3, false)
			for _, e := range []history.Event{
				{Commit: 2, Versioned: true}, {Commit: 0, Sets: true}, {Commit: 1, Versioned: versioned},
			} {
				e.First, e.Acked = s.Now(), s.Now()
				s.PublishStarted(0, e)
				s.PublishAcked(0, e)
				s.at(s.Now() + instant)
			}
			s.verdict("the second event", current(s.value(1), history.Provisional), want)
		})
	}
}
