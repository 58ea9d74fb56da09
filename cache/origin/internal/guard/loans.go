package guard

import (
	"time"

	"github.com/tenantry/tenantry/cache/internal/demand"
)

const (
	// quickest is the lowest latency that earns a whole loan.
	quickest = 20 * time.Millisecond
	// saveTime is how long a tenant collects loans that it does not use. Callers whose answers arrive
	// together need a moment for their next reads.
	saveTime = 20 * time.Millisecond
	// maxDebt limits the answers that a tenant needs to borrow again after a slow time.
	maxDebt = 32
)

// loans are the slots that the callers of a busy tenant use beyond its share. Nobody can take a
// read back from the origin, so two rules leave room for the other tenants:
//
//   - The queue lends only while half of its slots are free.
//   - Each loan is for one read, and only an answer earns one; see [worth].
//
// So the answer to a borrowed read at best replaces it, and the reads in flight grow by at most the
// share in each round trip. They shrink when a queue at the origin makes the answers slow. All
// nodes see that queue, so they need no coordination. A tenant whose reads hang stays at its share.
//
// Loans do not count toward the share, which the tenant's background work needs too.
//
// The mutex of the [queue] guards them.
type loans struct {
	areAllowed  bool    // the tenant has no limit of its own
	earned      float64 // negative after slow answers
	savingSince time.Time
	inFlight    int
}

// worth returns the loans that an answer earns. With a time-out of 2 s:
//
//	latency  1 ms  20 to 250 ms  375 ms  500 ms  1 s  2 s
//	loans    0.05  1             0.5     0       -2   -6
//
// An origin that answers at once has no latency to hide, and more reads would only queue for the
// processor. A slow answer may have waited for a worker, and a longer queue would make the reads of
// other tenants time out. It counts against quick ones, which a full origin also has by chance.
func worth(took, timeout time.Duration) float64 {
	ifQuick := took.Seconds() / quickest.Seconds()
	ifSlow := 2 - 8*took.Seconds()/timeout.Seconds()
	return min(ifQuick, 1, ifSlow)
}

// earn records the end of a read. The time is 0 if it got no answer.
func (l *loans) earn(took, timeout time.Duration) {
	if time.Since(l.savingSince) > saveTime {
		// The answers of a calm time do not show that the origin can take a burst.
		l.earned = min(l.earned, 1)
		l.savingSince = time.Now()
	}
	l.earned = max(l.earned+worth(took, timeout), -maxDebt)
}

func (l *loans) take() {
	l.earned--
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
	return hasRoom && t.inFlight >= t.limit && t.loans.areAllowed && t.loans.earned >= 1
}
