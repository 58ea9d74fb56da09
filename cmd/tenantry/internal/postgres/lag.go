package postgres

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

const (
	// A server lags if one of its last lagSamples answers, within lagMemory, was late. That is minLag
	// beyond twice the time of the quickest, which stands for the network.
	lagSamples = 16
	lagMemory  = 2 * time.Second
	minLag     = 40 * time.Millisecond
	// lateness is how long a read awaits a working server beyond its deadline.
	lateness = time.Second
)

// lagMeter tells whether a server lacks CPU time. It has the times in which the server has answered
// the BEGIN of reads. That statement takes no work and no lock, so a slow query or a locked table
// does not delay it. Distance delays each one alike. A node without CPU time also measures a lag,
// and has no use for more connections either.
//
// A server that lags gains nothing from more connections. Each new session costs it as much as
// dozens of reads, and each further statement makes the others slower.
type lagMeter struct {
	mu      sync.Mutex
	answers [lagSamples]answer // a ring
	count   int
}

type answer struct {
	took time.Duration
	at   time.Time
}

// lagKey holds the [*lagMeter] of a connection's pool.
const lagKey = "lag meter"

// lagMeterOf returns nil for a connection without a pool.
func lagMeterOf(conn *pgconn.PgConn) *lagMeter {
	m, _ := conn.CustomData()[lagKey].(*lagMeter)
	return m
}

func (m *lagMeter) add(took time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.answers[m.count%lagSamples] = answer{took, time.Now()}
	m.count++
}

func (m *lagMeter) lags() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	since := time.Now().Add(-lagMemory)
	quickest := m.answers[0].took
	var slowest time.Duration
	for _, a := range m.answers[:min(m.count, lagSamples)] {
		quickest = min(quickest, a.took)
		if a.at.After(since) {
			slowest = max(slowest, a.took)
		}
	}
	return slowest > 2*quickest+minLag
}

// withLateness returns a context that ends with ctx, or lateness after its deadline if the server
// works at that moment. The server ends a slow statement by itself, but its error may be late. To
// stop waiting for it would close the session.
func withLateness(ctx context.Context, works func() bool) (context.Context, context.CancelFunc) {
	late, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.DeadlineExceeded) && works() {
			select {
			case <-time.After(lateness):
			case <-late.Done():
			}
		}
		cancel()
	})
	return late, func() {
		stop()
		cancel()
	}
}
