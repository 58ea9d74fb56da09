package overload

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

// Pool is a group of callers with their connections. They ask the running nodes in turn, as
// through a balancer, so a node that joins gets its share at once. It is safe for concurrent use.
type Pool struct {
	// Question returns the n-th question. The default is [Bed.Question].
	Question func(n int) Question

	bed     *Bed
	way     Way
	timeout time.Duration
	asked   atomic.Int64

	mu      sync.Mutex
	callers map[*testbed.Node]caller
}

// NewPool returns callers that give up after a timeout. They have no connections yet.
func (b *Bed) NewPool(way Way, timeout time.Duration) *Pool {
	return &Pool{
		Question: b.Question, bed: b, way: way, timeout: timeout,
		callers: make(map[*testbed.Node]caller),
	}
}

// Close closes the connections. Call it when no load runs.
func (p *Pool) Close() {
	for _, c := range p.callers {
		c.close()
	}
}

func (p *Pool) decide(ctx context.Context) error {
	n := int(p.asked.Add(1))
	nodes := p.bed.Running()
	if len(nodes) == 0 {
		return errors.New("no node is running")
	}
	// The second term shifts each cycle of tenants, so that every node gets every tenant.
	node := nodes[(n%p.bed.Config.Tenants+n/p.bed.Config.Tenants)%len(nodes)]
	return p.callerOf(node).decide(ctx, p.Question(n))
}

func (p *Pool) callerOf(node *testbed.Node) caller {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.callers[node] == nil {
		p.callers[node] = p.way.open(p.bed, node, p.timeout)
	}
	return p.callers[node]
}

// Offer sends an open load, and returns when each request has an outcome.
func (p *Pool) Offer(ctx context.Context, phases ...Phase) *Result {
	return offer(ctx, phases, p.timeout, p.decide)
}

const (
	// patientCallers is the number of patient callers for each node.
	patientCallers = 32
	// retryPause is how long a patient caller waits after an error.
	retryPause = 10 * time.Millisecond
	// patience is how long it waits for an answer.
	patience = 30 * time.Second
)

// Connect opens the connections that a calm application has: patient callers ask a few times each.
func (p *Pool) Connect(ctx context.Context) error {
	const answers = 4
	return p.askPatiently(ctx, func(served int) bool { return served < answers })
}

// Capacity returns the decisions a second that patient callers get in a period. Each sends its next
// request when it has an answer.
func (p *Pool) Capacity(ctx context.Context, period time.Duration) (float64, error) {
	if err := p.Connect(ctx); err != nil {
		return 0, err
	}
	// A node begins with unused quota, and a cluster with empty hot caches.
	const leadIn = time.Second
	begin := time.Now().Add(leadIn)
	var total atomic.Int64
	err := p.askPatiently(ctx, func(int) bool {
		elapsed := time.Since(begin)
		if elapsed >= 0 && elapsed < period {
			total.Add(1)
		}
		return elapsed < period
	})
	if err == nil && total.Load() == 0 {
		err = fmt.Errorf("patient callers got no answer in %v", period)
	}
	return float64(total.Load()) / period.Seconds(), err
}

// askPatiently calls more after each answer, with the number of that caller's answers.
func (p *Pool) askPatiently(ctx context.Context, more func(served int) bool) error {
	errs := make([]error, patientCallers*len(p.bed.Running()))
	var callers sync.WaitGroup
	for i := range errs {
		callers.Go(func() {
			for served := 1; ; served++ {
				if errs[i] = insist(ctx, p.decide); errs[i] != nil || !more(served) {
					return
				}
			}
		})
	}
	callers.Wait()
	for _, err := range errs {
		if err != nil {
			return fmt.Errorf("a patient caller got no answer: %w", err)
		}
	}
	return nil
}

// insist asks until it has an answer, or its patience ends.
func insist(ctx context.Context, decide func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		err := decide(ctx)
		if err == nil || !testbed.Sleep(ctx, retryPause) {
			return err
		}
	}
}
