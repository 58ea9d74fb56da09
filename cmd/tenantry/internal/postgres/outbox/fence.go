package outbox

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/tenantry/tenantry/cache/realtime"
)

var errNoProof = errors.New("the node has no proof of the database's changes")

// Fence waits until the node has handled each commit and each time before t, which has passed. Any
// proof that begins after t will do, so calls share them, and [pace] bounds them. It fails at once
// if the last attempt has failed, or the present one is stuck.
func (f *Follower) Fence(ctx context.Context, t time.Time) error {
	return f.awaitProof(ctx, t, f.proofs.request, f.cfg.ProofTTL/3)
}

// AwaitProof is like [Follower.Fence], but asks for a proof only if no other comes soon.
func (f *Follower) AwaitProof(ctx context.Context, t time.Time) error {
	reminder := time.AfterFunc(backgroundPatience, func() { f.proofs.request(t) })
	defer reminder.Stop()
	return f.awaitProof(ctx, t, f.proofs.firstEndAfter, backgroundLimit)
}

// AwaitFirstAttempt waits until the node has tried a proof, at most for the TTL of one.
func (f *Follower) AwaitFirstAttempt(ctx context.Context) {
	select {
	case <-f.proofs.firstEnd:
	case <-time.After(f.cfg.ProofTTL):
	case <-ctx.Done():
	}
}

func (f *Follower) awaitProof(ctx context.Context, t time.Time,
	end func(time.Time) <-chan struct{}, patience time.Duration) error {
	if f.proofs.newest().After(t) {
		return nil
	}
	if !f.proofs.isLikely() {
		return errNoProof
	}
	select {
	case <-end(t):
	case <-time.After(patience):
	case <-ctx.Done():
	}
	if f.proofs.newest().Before(t) {
		return errNoProof
	}
	return nil
}

const (
	// proofSpacing allows 25 proofs a second.
	proofSpacing = 40 * time.Millisecond
	// proofBurst covers the requests of a page.
	proofBurst = 50
	// busPatience limits each wait for the bus while a fence waits. The database knows the rounds too.
	busPatience = 100 * time.Millisecond
	// backgroundPatience limits the wait for a regular proof.
	backgroundPatience = time.Second
	// backgroundLimit leaves an export the time for its other steps. After 2 s of silence, the
	// importer takes this node to be down.
	backgroundLimit = 1250 * time.Millisecond
	// setback is the time after which an attempt counts as stuck, and a failed one is repeated.
	setback = 500 * time.Millisecond
)

// pace is a token bucket for the proofs or peeks that callers ask for. Each costs at least a
// spacing, and twice its duration, so that a slow database spends at most half of its time on them.
type pace struct {
	micros *rate.Limiter // a token is a microsecond; nil before the first use
}

// after returns the earliest start of the next one. A regular proof that has not waited for it
// clears the debt. Idle time earns a burst, whose members follow each other without a pause.
func (p *pace) after(start time.Time, took, spacing time.Duration, burst int) time.Time {
	const perSecond = rate.Limit(time.Second / time.Microsecond)
	cost := int(max(2*took, spacing).Microseconds())
	switch {
	case p.micros == nil:
		p.micros = rate.NewLimiter(perSecond, burst*cost)
	case p.micros.TokensAt(start) < 0:
		p.micros = rate.NewLimiter(perSecond, 0)
	}
	p.micros.SetBurstAt(start, burst*cost)
	return start.Add(p.micros.ReserveN(start, cost).DelayFrom(start))
}

// attempt is one try of a proof.
type attempt struct {
	wanted chan struct{} // closed by the first fence that waits for it
	done   chan struct{} // closed at its end
}

func newAttempt() attempt { return attempt{make(chan struct{}), make(chan struct{})} }

// proofs has the outcome of the proofs, for those who wait for one or report on them.
type proofs struct {
	firstEnd <-chan struct{} // closed at the end of the first attempt

	mu            sync.Mutex
	present, next attempt
	began         time.Time // of the present attempt; zero between two
	proven        time.Time
	err           error // of the last attempt
}

// isLikely reports whether a fence can expect a proof soon.
func (p *proofs) isLikely() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	isStuck := !p.began.IsZero() && time.Since(p.began) > setback
	return !p.proven.IsZero() && p.err == nil && !isStuck
}

// firstAfter returns the first attempt that is known to begin after a time. That may be the present
// one, because the inputs of a decision share their time, but ask one after the other. The caller
// holds mu.
func (p *proofs) firstAfter(t time.Time) attempt {
	if p.began.After(t) || p.proven.After(t) {
		return p.present
	}
	return p.next
}

// request asks for an attempt after a time, and returns a channel that is closed at its end.
func (p *proofs) request(t time.Time) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	a := p.firstAfter(t)
	select {
	case <-a.wanted:
	default:
		close(a.wanted)
	}
	return a.done
}

// firstEndAfter is request for a caller that asks for nothing.
func (p *proofs) firstEndAfter(t time.Time) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.firstAfter(t).done
}

// wanted returns channels that are closed once a fence waits for these attempts.
func (p *proofs) wanted() (present, next <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.present.wanted, p.next.wanted
}

// begin begins the next attempt, and returns the time that it may prove.
func (p *proofs) begin() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.present, p.next = p.next, newAttempt()
	p.began = time.Now()
	return p.began
}

// end ends the present attempt. After a failure, the fences of the next one give up too.
func (p *proofs) end(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		p.proven = p.began
	} else {
		close(p.next.done)
		p.next = newAttempt()
	}
	p.began, p.err = time.Time{}, err
	close(p.present.done)
}

func (p *proofs) newest() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.proven
}

// LacksDatabase reports whether there is no proof because the database fails or is slow.
func (f *Follower) LacksDatabase() bool {
	if len(f.kinds.Load().rules) == 0 {
		return false
	}
	err := f.proofs.failure(f.cfg.ProofTTL)
	return err != nil && !errors.As(err, new(findingError))
}

var errSlow = errors.New("the database has not answered in time, or the relay is behind")

// failure returns why there is no valid proof, or nil.
func (p *proofs) failure(ttl time.Duration) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case realtime.Since(p.proven) <= ttl:
		return nil
	case p.err != nil:
		return p.err
	}
	return errSlow
}
