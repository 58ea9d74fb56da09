package checker_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/checker"
	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

// staleBy makes an answer a STALE one of a node.
func staleBy(node uint8, r history.Read) history.Read {
	r.State = history.Stale
	r.By = node
	return r
}

// subscription is a node's subscription to a tenant.
type subscription struct {
	node   uint8
	tenant string
}

// subscribe subscribes two owners to both tenants, and lets more than the bound pass. It returns
// the functions that end the subscriptions.
func (s *story) subscribe() map[subscription]func(isLost bool) {
	s.ExpectSubscribers(func() int { return 2 })
	ends := make(map[subscription]func(bool))
	for _, one := range []subscription{{1, "a"}, {2, "a"}, {1, "b"}, {2, "b"}} {
		ends[one] = s.Subscribed(one.node, one.tenant)
	}
	s.at(bound + instant)
	return ends
}

func TestReconnectExcusesOnlyItsOwnLoss(t *testing.T) {
	const changed, asked, never = 20 * time.Second, 25 * time.Second, time.Hour
	const early, before, after = changed / 2, changed - time.Second, changed + time.Second
	own := subscription{1, "a"}
	for _, c := range []struct {
		name       string
		of         subscription
		lost, back history.Time
		want       checker.Rule
	}{
		{"during the event", own, before, after, ""},
		{"with the event in transit", own, after, after + instant, ""},
		{"not over yet", own, early, never, ""},
		{"a bound before the event", own, early, changed - bound, ""},
		{"earlier", own, early, changed - bound - instant, checker.RuleKnownOld},
		{"after the answer", own, asked + instant, never, checker.RuleKnownOld},
		{"of another node", subscription{2, "a"}, before, after, checker.RuleKnownOld},
		{"of another tenant", subscription{1, "b"}, before, after, checker.RuleKnownOld},
	} {
		t.Run(c.name, func(t *testing.T) {
			tell(t, func(s *story) {
				end := s.subscribe()[c.of]
				go func() {
					s.at(c.lost)
					end(true)
					s.at(c.back)
					s.Subscribed(c.of.node, c.of.tenant)
				}()
				s.at(changed)
				s.change(2, false, 0)
				s.at(asked)
				old := s.value(1)
				s.at(never + instant)
				s.verdict("STALE", staleBy(1, old), c.want)
				s.verdict("FRESH", old, checker.RuleFresh)
				s.verdict("beyond max_stale", staleBy(1, s.value(1)), checker.RuleStale)
			})
		})
	}
}

func TestFormerOwnerExcusesNothing(t *testing.T) {
	for name, leave := range map[string]func(s *story, end func(isLost bool)){
		"it unsubscribes": func(_ *story, end func(bool)) { end(false) },
		"it dies, and another takes over": func(s *story, end func(bool)) {
			end(true)
			s.Subscribed(3, "a")
		},
		"it hands over, and ends": func(s *story, end func(bool)) {
			s.Subscribed(3, "a")
			end(true)
		},
	} {
		tell(t, func(s *story) {
			leave(s, s.subscribe()[subscription{1, "a"}])
			s.at(3 * bound)
			s.change(2, false, 0)
			s.at(5 * bound)
			s.verdict(name, staleBy(history.AnyNode, s.value(1)), checker.RuleKnownOld)
		})
	}
}

func TestFirstConnectionMayBeLate(t *testing.T) {
	tell(t, func(s *story) {
		s.ExpectSubscribers(func() int { return 1 })
		s.at(3 * bound)
		s.change(2, false, 0)
		s.at(5 * bound)
		s.verdict("without a subscription", staleBy(1, s.value(1)), "")
	})
}

func TestDecisionMayHaveInputsOfAnotherOwner(t *testing.T) {
	tell(t, func(s *story) {
		end := s.subscribe()[subscription{2, "a"}]
		s.change(2, false, 0)
		s.at(3 * bound)
		decision := staleBy(1, s.decided("role"))
		s.verdict("without a reconnect", decision, checker.RuleKnownOld)
		end(true)
		s.verdict("with one", decision, "")
	})
}

func TestGraceCoversAChangeThatAReconnectHasLost(t *testing.T) {
	for delay, want := range map[time.Duration]checker.Rule{
		bound: "", bound + instant: checker.RuleKnownOld,
	} {
		tellWithGrace(t, func(s *story) {
			s.verdict("the activation", s.value(1), "")
			end := s.subscribe()[subscription{1, "a"}]
			s.at(2 * bound)
			s.change(2, false, 0)
			s.at(2*bound + delay)
			end(true)
			s.at(3*bound + instant)
			s.blackout()
			s.verdict(fmt.Sprintf("a reconnect %v after the event", delay), s.expired(), want)
		})
	}
}

// Nodes lose and regain subscriptions at random, and later the price changes. The old price passes
// as STALE exactly if the node may be the one without its subscription, and never as FRESH.
func TestRandomReconnects(t *testing.T) {
	const seeds, maxSteps = 500, 40
	for seed := range uint64(seeds) {
		tell(t, func(s *story) {
			random := rand.New(rand.NewPCG(seed, 0))
			sharesProxy := random.IntN(2) == 0
			s.ExpectSubscribers(func() int { return 2 })
			ends := make(map[subscription]func(isLost bool))
			toggle := func(one subscription) {
				switch end := ends[one]; {
				case end != nil:
					end(true)
					delete(ends, one)
				case sharesProxy:
					ends[one] = s.Subscribed(history.AnyNode, one.tenant)
				default:
					ends[one] = s.Subscribed(one.node, one.tenant)
				}
			}
			all := []subscription{{1, "a"}, {2, "a"}, {1, "b"}, {2, "b"}}
			for _, one := range all {
				toggle(one)
			}
			for range random.IntN(maxSteps) {
				s.at(s.Now() + time.Duration(random.Int64N(int64(bound))))
				toggle(all[random.IntN(len(all))])
			}
			s.at(s.Now() + bound + instant)
			s.change(2, false, 0)
			s.at(s.Now() + bound + instant)

			s.verdict(fmt.Sprintf("seed %d, FRESH", seed), s.value(1), checker.RuleFresh)
			for _, node := range []uint8{history.AnyNode, 1, 2} {
				want := checker.RuleKnownOld
				for _, one := range all {
					mayBeNode := one.node == node || node == history.AnyNode || sharesProxy
					if mayBeNode && one.tenant == "a" && ends[one] == nil {
						want = ""
					}
				}
				s.verdict(fmt.Sprintf("seed %d, node %d", seed, node), staleBy(node, s.value(1)), want)
			}
		})
	}
}
