package guard

import (
	"time"

	"github.com/tenantry/tenantry/cache/internal/demand"
)

// loanPrice is the latency of answers that earns one loan.
const loanPrice = 20 * time.Millisecond

// loans are the slots that the callers of a busy tenant use beyond its share. Nobody can take a
// slot back, so two rules leave room for the other tenants:
//
//   - The queue lends only while half of its slots are free.
//   - Only answers earn loans, by the time that they took. So a tenant whose reads hang stays at
//     its share. So does one whose origin answers at once: more reads would only queue for the
//     processor.
//
// Loans do not count toward the share, which the tenant's background work needs too.
//
// The mutex of the [queue] guards them.
type loans struct {
	areAllowed bool // the tenant has no limit of its own
	earned     time.Duration
	inFlight   int
}

// earn records an answer in a queue with that many slots.
func (l *loans) earn(took time.Duration, slots int) {
	l.earned = min(l.earned+took, time.Duration(slots/2)*loanPrice)
}

func (l *loans) take() {
	l.earned -= loanPrice
	l.inFlight++
}

// lend admits callers of a tenant whose share is in use. The caller holds mu.
func (q *queue) lend(t *tenantQueue) {
	for _, p := range [...]demand.Priority{demand.List, demand.Item} {
		for t.lanes[p].waiters.Len() > 0 && q.mayBorrow(t) {
			q.admit(t, p)
		}
	}
}

func (q *queue) mayBorrow(t *tenantQueue) bool {
	hasRoom := 2*q.inFlight < q.slots() && !q.pace.isOn()
	return hasRoom && t.inFlight >= t.limit && t.loans.areAllowed && t.loans.earned >= loanPrice
}
