package duty

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
)

// forSnapshots calls check with random snapshots at the start of a task.
func forSnapshots(t *testing.T, check func(s *Snapshot) (fault string)) {
	t.Helper()
	for seed := range uint64(20_000) {
		s := randomSnapshot(rand.New(rand.NewPCG(seed, 0)))
		if fault := check(s); fault != "" {
			t.Fatalf("seed %d: %s in %+v", seed, fault, s)
		}
	}
}

func randomSnapshot(r *rand.Rand) *Snapshot {
	oneIn := func(n int) bool { return r.IntN(n) == 0 }
	seconds := func() time.Duration { return time.Duration(r.IntN(5)) * time.Second }
	s := &Snapshot{
		Now: begin, Leaders: r.IntN(3), Attempts: make(Attempts),
		Bus: Bus{Proven: oneIn(2), Stalled: seconds()},
		Tenant: Tenant{
			State: State(r.IntN(4)), InState: seconds(),
			Confirmed: oneIn(2), Verified: oneIn(3), Standby: oneIn(4),
		},
	}
	for i := range r.IntN(4) {
		l := List{Kind: &cache.Kind{Name: fmt.Sprint("kind", i), TTL: time.Hour}}
		l.ReadAt = seconds()
		l.Current = l.ReadAt != 0 && oneIn(2)
		l.Interest = cache.Interest(r.IntN(3))
		l.DueAt = begin - seconds() + seconds()
		l.Direct = oneIn(8)
		l.Fetching = oneIn(8)
		if oneIn(6) {
			l.Failures = 1
			l.RetryAt = l.DueAt
		}
		s.Lists = append(s.Lists, l)
	}
	return s
}

func TestNoOwnerReadsBeforeItHasAskedItsLeader(t *testing.T) {
	forSnapshots(t, func(s *Snapshot) string {
		for _, l := range listsTo(s, Read) {
			if s.Leaders > 0 && !l.Direct && !l.Fetching {
				return l.Kind.Name + " is read beside the leader"
			}
		}
		return ""
	})
}

// If no other node helps, one task reads lists that are due, and no others.
func TestOwnerNeedsNoOtherNode(t *testing.T) {
	forSnapshots(t, func(s *Snapshot) string {
		s.Bus.Proven = true
		s.Attempts.Record(s, listsTo(s, AskLeader), NoAnswer)
		s.Attempts.Record(s, listsTo(s, Import), Exhausted)
		read := listsTo(s, Read)
		for _, l := range read {
			if l.DueAt > s.Now {
				return l.Kind.Name + " is read early"
			}
		}
		isActive := s.Tenant.State == Loading || s.Tenant.State == Live
		for _, l := range s.Lists {
			if isActive && !l.Current && l.DueAt <= s.Now && len(read) == 0 {
				return l.Kind.Name + " starves"
			}
		}
		return ""
	})
}

func TestLeaderOffersOnlyCurrentListsOnAProvenBus(t *testing.T) {
	forSnapshots(t, func(s *Snapshot) string {
		for _, l := range s.Lists {
			r := Answer(s, map[string]Request{l.Kind.Name: {}})
			mayOffer := l.Current && s.Bus.Proven && s.Leaders == 0
			if len(r.Ready) > 0 && !mayOffer {
				return l.Kind.Name + " is offered"
			}
		}
		return ""
	})
}
