package checker_test

import (
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/checker"
	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

const maxLag = 10 * time.Second

// changeLate reads the price at 0, and changes it at 10 s with an event.
func (s *story) changeLate(version uint64, versioned bool, d history.Delays) uint32 {
	s.checker.MaxLag = maxLag
	s.verdict("the first read", s.value(1), "")
	s.at(10 * time.Second)
	c, index := s.CommitLate(0, version, false, d)
	e := history.Event{Commit: index, First: s.Now(), Acked: s.Now(), Sets: true}
	e.Versioned = versioned
	s.PublishStarted(0, e)
	s.PublishAcked(0, e)
	return c.Number
}

func TestFreshBehindALateOrigin(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		delays history.Delays
		lost   bool
		limit  time.Duration // after the event
	}{
		"short lag":              {history.Delays{Lag: 2 * s}, false, bound},
		"long lag":               {history.Delays{Lag: 9 * s}, false, maxLag + bound},
		"beyond max_lag":         {history.Delays{Lag: 11 * s}, false, 11*s + ttl*11/10 + bound},
		"lag, lost event":        {history.Delays{Lag: 2 * s}, true, 2*s + maxLag + bound},
		"early event":            {history.Delays{Transaction: s}, false, s + bound},
		"HTTP cache":             {history.Delays{CacheUntil: time.Hour}, false, bound},
		"HTTP cache, lost event": {history.Delays{CacheUntil: time.Hour}, true, s + bound},
	} {
		tell(t, func(s *story) {
			s.Begin(history.Fault{Late: true, Loses: c.lost})
			s.verdict(name+": the event's value", s.value(s.changeLate(2, false, c.delays)), "")
			s.at(s.Now() + c.limit)
			s.verdict(name+": at the limit", s.value(1), "")
			s.at(s.Now() + instant)
			s.verdict(name+": after the limit", s.value(1), checker.RuleFresh)
		})
	}
}

func TestFreshAfterARestore(t *testing.T) {
	tell(t, func(s *story) {
		s.changeLate(0, true, history.Delays{})
		s.at(s.Now() + bound + instant)
		s.verdict("the higher version", s.value(1), checker.RuleFresh)
	})
}

func TestDisputeAfterARestoreEnds(t *testing.T) {
	for hasVersion, limit := range map[bool]time.Duration{false: maxLag, true: ttl * 11 / 10} {
		tell(t, func(s *story) {
			number := s.changeLate(8, hasVersion, history.Delays{})
			end := s.Now() + limit + bound
			read := func() history.Read {
				r := provisional(s.value(number))
				r.MaxAge = 0
				r.Age = 0
				if hasVersion {
					r.Version = 8
				}
				return r
			}
			s.at(s.Now() + time.Second)
			s.verdict("before the restore", read(), checker.RuleMaxAge)
			s.Begin(history.Fault{Late: true})
			s.change(5, false, -1)
			s.at(end)
			s.verdict("at the limit", read(), "")
			s.at(end + instant)
			s.verdict("after the limit", read(), checker.RuleMaxAge)
		})
	}
}

func TestAgeOfACachedResponse(t *testing.T) {
	tell(t, func(s *story) {
		s.changeLate(2, true, history.Delays{CacheUntil: time.Hour})
		s.at(20 * time.Second)
		r := s.value(1)
		r.State, r.Age = history.Stale, 9*time.Second
		s.verdict("as old as the header says", r, "")
		r.Age = 0
		s.verdict("as old as the request", r, checker.RuleAge)
	})
}
