package node

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client"
)

// refilledUsers is the number of balances in a refill. User 0 is not among them.
const refilledUsers = 200

// ledger is a tenant under crm-events that counts the reads of its balances.
type ledger struct {
	*testCluster

	service *crmService
	tenant  string
	// A single node has all three roles.
	front, first, second *testNode
	hasVersions          bool // in the events
}

// withLedger runs a test without versions in the events, and without audits.
func withLedger(t *testing.T, test func(l *ledger)) {
	t.Helper()
	withLedgerOf(t, 3, "telemetry: {audit_per_second: 0}", test)
}

func withLedgerOf(t *testing.T, nodes int, settings string, test func(l *ledger)) {
	t.Helper()
	file := "kinds: {preset: crm-events}\n" + settings
	withCRM(t, nodes, file, func(c *testCluster, s *crmService) {
		l := &ledger{testCluster: c, service: s, tenant: "acme"}
		l.front = c.nodes[0]
		l.first = c.nodes[1%nodes]
		l.second = c.nodes[2%nodes]
		if nodes > 1 {
			l.tenant = tenantOf(l.first, l.second)
		}
		s.warmUp(c, refilledUsers+1, l.tenant)
		test(l)
	})
}

// commit changes a balance at the origin, and returns its version.
func (l *ledger) commit(user, credits int) (version int) {
	l.service.edit(l.tenant, func(t *crmTenant) {
		t.users[user].credits = credits
		t.users[user].balanceVersion++
		version = t.users[user].balanceVersion + 1
	})
	return version
}

func (l *ledger) publish(user, credits, version int) {
	data := fmt.Sprintf(`"data":{"userId":%q,"availableCredits":%d}`, crmUserName(user), credits)
	if l.hasVersions {
		data += fmt.Sprintf(`,"version":%d`, version)
	}
	l.bus.publish(l.tenant, "credit-balances", "{"+data+"}")
}

func (l *ledger) change(user, credits int) { l.publish(user, credits, l.commit(user, credits)) }

func (l *ledger) refill() {
	for user := 1; user <= refilledUsers; user++ {
		l.change(user, 5000)
	}
}

func (l *ledger) pass(d time.Duration) {
	time.Sleep(d) // sleep: simulated time
}

// wantReads checks the number of requests for single balances during a part of a test.
func (l *ledger) wantReads(want int, part func()) {
	l.Helper()
	before := l.balanceReads()
	part()
	if got := l.balanceReads() - before; got != want {
		l.Errorf("got %d reads of balances, want %d", got, want)
	}
}

func (l *ledger) balanceReads() (n int) {
	l.service.edit(l.tenant, func(t *crmTenant) { n = t.balanceReads })
	return n
}

// decide returns a verdict such as "allowed FRESH", with ", waits" if it took an origin read.
func (l *ledger) decide(at *client.Client, user int) string {
	began := time.Now()
	got, err := at.CheckCredits(l.Context(), l.tenant, crmOperationName(1), crmUserName(user))
	if err != nil {
		return "unavailable"
	}
	verdict := "denied "
	if got.CanAfford {
		verdict = "allowed "
	}
	verdict += got.Freshness.GetState().String()
	if time.Since(began) >= crmLatency/2 {
		verdict += ", waits"
	}
	return verdict
}

func (l *ledger) want(at *testNode, user int, want string) {
	l.Helper()
	if got := l.decide(at.client, user); got != want {
		l.Errorf("user %d at %s: got %q, want %q", user, at.name, got, want)
	}
}

// forEachEventForm runs a test for events with and without versions.
func forEachEventForm(t *testing.T, nodes int, test func(l *ledger)) {
	t.Helper()
	for name, hasVersions := range map[string]bool{"versions": true, "no versions": false} {
		t.Run(name, func(t *testing.T) {
			withLedgerOf(t, nodes, "", func(l *ledger) {
				l.hasVersions = hasVersions
				test(l)
			})
		})
	}
}

func TestRefillOfUnusedBalancesCostsNoRead(t *testing.T) {
	lastUses := map[string]time.Duration{
		"never used": 0, "in memory": 35 * time.Second, "expired": 6 * time.Minute,
	}
	for _, nodes := range []int{1, 3} {
		for name, pause := range lastUses {
			t.Run(fmt.Sprintf("%d nodes, %s", nodes, name), func(t *testing.T) {
				forEachEventForm(t, nodes, func(l *ledger) {
					for user := 1; pause > 0 && user <= refilledUsers; user++ {
						l.decide(l.first.client, user)
						l.decide(l.second.client, user)
					}
					l.pass(pause)
					l.wantReads(0, func() {
						l.refill()
						l.pass(time.Second)
						l.refill()
						l.pass(5 * time.Minute) // the balances expire
						l.pass(rounds(7 * time.Minute))
					})
					l.wantReads(1, func() { l.want(l.first, 1, "allowed FRESH, waits") })
				})
			})
		}
	}
}

func TestUnusedBalancesCostNoReadInAHandoff(t *testing.T) {
	for _, pause := range []time.Duration{0, time.Minute} {
		t.Run(fmt.Sprint("after ", pause), func(t *testing.T) {
			forEachEventForm(t, 3, func(l *ledger) {
				l.pass(time.Minute)
				l.wantReads(0, func() {
					l.refill()
					l.pass(pause)
					l.leave(l.first)
					l.leave(l.second)
					l.pass(time.Minute)
				})
				l.wantReads(1, func() { l.want(l.front, 1, "allowed FRESH, waits") })
			})
		})
	}
}

func TestDebitWithoutAVersionCostsOneRead(t *testing.T) {
	debits := rounds(20)
	for _, pause := range []time.Duration{time.Second, 5 * time.Second, time.Minute} {
		t.Run(fmt.Sprint("every ", pause), func(t *testing.T) {
			withLedger(t, func(l *ledger) {
				l.want(l.first, 1, "allowed FRESH, waits")
				l.wantReads(debits, func() {
					for i := range debits {
						l.change(1, 900-i)
						l.pass(pause)
						l.want(l.first, 1, "allowed FRESH")
					}
				})
				l.pass(15 * time.Second)
				l.wantReads(1, func() {
					l.want(l.second, 1, "allowed FRESH") // from the first owner
					l.pass(time.Minute)
					l.want(l.second, 1, "allowed FRESH")
				})
			})
		})
	}
}

func TestSpentCreditsOfAnUnusedBalanceCountAtOnce(t *testing.T) {
	t.Run("while the origin lags", func(t *testing.T) {
		forEachEventForm(t, 3, func(l *ledger) {
			l.wantReads(0, func() {
				for i := range 60 {
					l.change(1, 900-i)
					l.pass(time.Second)
				}
				l.publish(1, 0, 100)
				l.pass(3 * time.Second)
			})
			l.want(l.first, 1, "denied PROVISIONAL")
			l.want(l.second, 1, "denied PROVISIONAL")
			l.pass(3 * time.Second)
			l.want(l.first, 1, "denied PROVISIONAL, waits")
		})
	})
	t.Run("after the first owner dies", func(t *testing.T) {
		forEachEventForm(t, 3, func(l *ledger) {
			l.want(l.first, 1, "allowed FRESH, waits")
			l.publish(1, 0, 100) // the origin lags
			l.pass(time.Second)
			l.crash(l.first)
			l.want(l.second, 1, "denied PROVISIONAL")
			l.pass(5 * time.Second)
			l.want(l.front, 1, "denied PROVISIONAL, waits")
		})
	})
}

func TestReplayedTopUpOfAnUnusedBalance(t *testing.T) {
	for name, tt := range map[string]struct {
		after  time.Duration
		isDown bool
		want   string
	}{
		"before its check":       {4100 * time.Millisecond, false, "denied PROVISIONAL, waits"},
		"in the dispute":         {4300 * time.Millisecond, false, "denied PROVISIONAL, waits"},
		"after max_lag":          {time.Minute, false, "denied FRESH, waits"},
		"while the origin fails": {4300 * time.Millisecond, true, "unavailable"},
	} {
		t.Run(name, func(t *testing.T) {
			withLedger(t, func(l *ledger) {
				l.commit(1, 0)
				l.publish(1, 5000, 0)
				l.pass(tt.after)
				if tt.isDown {
					l.service.failFor(func(w http.ResponseWriter, _ *http.Request) {
						w.WriteHeader(http.StatusServiceUnavailable)
					}, l.nodes...)
				}
				l.want(l.front, 1, tt.want)
				for i := 0; tt.isDown && i < 60; i++ { // the circuit breakers open
					l.pass(time.Second)
					l.want(l.nodes[i%3], 1, "unavailable")
				}
			})
		})
	}
}

// The owner serves none of these decisions itself. A refill of other balances stays free.
func TestCopiedBalanceIsConfirmedAtOnce(t *testing.T) {
	t.Run("hot cache", func(t *testing.T) {
		withLedger(t, func(l *ledger) {
			const hits = "tenantry_hot_decisions_total"
			for range 100 {
				l.decide(l.front.client, 0)
				l.pass(50 * time.Millisecond)
			}
			before := l.front.metric(hits)
			l.wantReads(12, func() {
				l.refill()
				for i := range 120 {
					if i%10 == 0 {
						l.change(0, 900-i)
					}
					l.pass(time.Second)
					l.want(l.front, 0, "allowed FRESH")
				}
			})
			if got := l.front.metric(hits) - before; got != 120 {
				l.Errorf("the hot cache gave %d of 120 decisions", got)
			}
		})
	})
	t.Run("near cache", func(t *testing.T) {
		withLedger(t, func(l *ledger) {
			s := &shop{testCluster: l.testCluster, tenant: l.tenant}
			s.connect(0)
			for range 3 {
				l.decide(s.library, 0)
				l.pass(time.Second)
			}
			l.wantReads(rounds(10), func() {
				l.refill()
				for i := range rounds(10) {
					l.pass(time.Minute)
					l.change(0, 900-i)
					l.pass(500 * time.Millisecond)
					s.want(crmOperationName(1), "u0", "true, near")
				}
			})
		})
	})
}

func TestWatchedBalanceIsConfirmedAtOnce(t *testing.T) {
	for kind, want := range map[string]int{"credit-balance": 1, "role": 0} {
		t.Run(kind, func(t *testing.T) {
			withLedger(t, func(l *ledger) {
				ctx, cancel := context.WithCancel(l.Context())
				var watching sync.WaitGroup
				confirmed := make(chan struct{}, 2)
				watching.Go(func() {
					for m := range l.front.client.Watch(ctx, l.tenant, client.Kinds(kind)) {
						if m.GetChange().GetEffect() == tenantryv1.WatchResponse_Change_EFFECT_CONFIRMED {
							confirmed <- struct{}{}
						}
					}
				})
				l.pass(2 * time.Second)
				l.wantReads(want, func() {
					l.change(1, 7)
					l.pass(400 * time.Millisecond)
				})
				if len(confirmed) != want {
					l.Errorf("got %d confirmations, want %d", len(confirmed), want)
				}
				cancel()
				watching.Wait()
			})
		})
	}
}
