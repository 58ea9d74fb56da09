package dispatch

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/internal/retry"
	"github.com/tenantry/tenantry/shard"
)

// readMiss reads an entry that is not in memory. Other nodes may have missed a recent event, and
// trust an origin that lags behind it. So after one, this node does not peek or defer to another
// owner, and a decision or a library asks another owner only if the origin fails. The same holds
// for each current read, whose event may still be on its way. A kind that changes only by commits
// has no such event, and each owner proves its current answer itself.
func (f *finder) readMiss(ctx context.Context, k request.Key, b Bounds, opts cache.ReadOptions,
	mayForward bool) (Result, error) {
	if b.IsCurrent() || f.node.HasRecentEvent(k.Tenant, k.Kind, k.Key) {
		return f.readUnpeeked(ctx, k, b, opts, mayForward, true)
	}
	peeked, ok := f.peek(ctx, f.holdersToPeek(ctx, k, opts, mayForward), k, opts)
	mayBeDisputed := opts.Decision && peeked.State == cache.Provisional
	if ok && !mayBeDisputed {
		return Result{Answer: peeked}, nil
	}
	res, err := f.readUnpeeked(ctx, k, b, opts, mayForward, false)
	if !ok || err != nil || res.Origin != nil {
		return res, err
	}
	return joinSides(&peeked, &res, opts)
}

// joinSides answers a decision with an event that only another node has received. A peek does not
// say whether the origin contradicts it, so this node has read that side itself.
func joinSides(event *cache.Answer, origin *Result, opts cache.ReadOptions) (Result, error) {
	isSame := event.Absent == origin.Absent && bytes.Equal(event.Value, origin.Value)
	isNewer := event.Versioned && origin.Versioned && origin.Version > event.Version
	switch {
	case isSame, isNewer:
		return *origin, nil
	case !opts.BothSides:
		return Result{}, cache.ErrBehind
	}
	event.Origin = &cache.Side{Value: origin.Value, Absent: origin.Absent}
	event.State = max(event.State, origin.State)
	return Result{Answer: *event}, nil
}

// readUnpeeked reads an entry from the origin or from another owner.
func (f *finder) readUnpeeked(ctx context.Context, k request.Key, b Bounds,
	opts cache.ReadOptions, mayForward, recent bool) (res Result, err error) {
	fromOrigin := func(ctx context.Context) (Result, error) { return f.readOrigin(ctx, k, opts) }
	fromOriginFirst := func(ctx context.Context) (Result, error) {
		first := opts
		first.HasOtherSource = true
		return f.readOrigin(ctx, k, first)
	}
	fromOwners := func(ctx context.Context) (Result, error) { return f.insistOnOwners(ctx, k, b) }
	if !mayForward {
		return fromOrigin(ctx)
	}
	others := f.node.OtherOwners(k.Tenant)
	mayKnowMore := recent && (opts.Decision || b.library)
	if b.IsCurrent() {
		mayKnowMore = f.node.MayHaveEvents(k.Kind)
	}
	switch {
	case len(others) == 0:
		return fromOrigin(ctx)
	case mayKnowMore:
		res, err = failOver(ctx, fromOriginFirst, fromOwners, f.node.Congested)
	case !recent && f.node.DefersToLeader(k.Tenant, k.Kind, k.Key, opts):
		return f.readFromLeader(ctx, k, b, fromOrigin)
	default:
		kept := newReserve()
		verified := kept.holding(fromOwners, isBridged)
		res, err = kept.orBetter(hedge(ctx, fromOriginFirst, verified, f.node.Congested))
	}
	if err != nil || !res.StandsIn {
		return res, err
	}
	return f.improve(ctx, k, b, &res, f.peers.Retries(&others[0])), nil
}

// improve returns another owner's answer in place of this node's stand-in, if it is better. This
// node may be the only one that cannot reach the origin.
func (f *finder) improve(ctx context.Context, k request.Key, b Bounds, own *Result,
	budget *retry.Budget) Result {
	if !budget.Allows() {
		return *own
	}
	ctx, cancel := context.WithTimeout(ctx, retry.Within(ctx, retry.OwnerPatience))
	defer cancel()
	other, err := f.readFromOwners(ctx, k, b)
	if !grade(own, nil).YieldsTo(grade(&other, err)) {
		budget.Waste()
		return *own
	}
	return other
}

// failOver runs first, and second only if first gets no answer from an origin that has room.
func failOver(ctx context.Context, first, second readFunc, congested func() bool) (Result, error) {
	res, err := first(ctx)
	if err != nil && request.IsOriginUnavailable(err) && !congested() {
		other, otherErr := second(ctx)
		if grade(&res, err).YieldsTo(grade(&other, otherErr)) {
			return other, nil
		}
	}
	return res, err
}

// reserve holds back an owner's answer that shows its trouble with the origin. This node may still
// reach the origin.
type reserve chan Result

func newReserve() reserve { return make(reserve, 1) }

var errUnverified = errors.New("the owner has only an unverified value")

// holding returns a read that keeps a weak answer in the reserve, and fails. Run it only once.
func (r reserve) holding(read readFunc, isWeak func(*Result) bool) readFunc {
	return func(ctx context.Context) (Result, error) {
		res, err := read(ctx)
		if err == nil && isWeak(&res) {
			r <- res
			return res, &cache.UnavailableError{Err: errUnverified}
		}
		return res, err
	}
}

// orBetter returns the answer in the reserve, unless the given result is at least as good.
func (r reserve) orBetter(res Result, err error) (Result, error) {
	select {
	case kept := <-r:
		if grade(&res, err).YieldsTo(grade(&kept, nil)) {
			return kept, nil
		}
	default:
	}
	return res, err
}

func isBridged(res *Result) bool { return grade(res, nil).Grade == retry.Bridged }

func isWeak(res *Result) bool { return grade(res, nil).IsWeak() }

// readFromLeader asks the owner that reads the tenant's lists. This node reads the origin too if
// that owner is slow or cannot reach the origin.
func (f *finder) readFromLeader(ctx context.Context, k request.Key, b Bounds,
	fromOrigin readFunc) (Result, error) {
	b.hasOtherSource = true
	fromLeader := func(ctx context.Context) (Result, error) {
		res, err := f.readFromOwners(ctx, k, b)
		// The feed of this node may have passed a change that the leader has yet to apply.
		res.TTL = 0
		return res, err
	}
	kept := newReserve()
	verified := kept.holding(fromLeader, isWeak)
	return kept.orBetter(hedge(ctx, verified, fromOrigin, f.node.Congested))
}

// holdersToPeek returns the previous holders of a tenant that is not current here. It leaves out an
// owner that has sent the read, or will get it, since that one looks into its memory anyway.
func (f *finder) holdersToPeek(ctx context.Context, k request.Key, opts cache.ReadOptions,
	mayForward bool) []shard.Peer {
	holders := slices.Clone(f.node.PreviousHolders(k.Tenant))
	if len(holders) == 0 {
		return nil
	}
	defers := mayForward && f.node.DefersToLeader(k.Tenant, k.Kind, k.Key, opts)
	for i, owner := range f.node.OtherOwners(k.Tenant) {
		if (defers && i == 0) || request.IsFromNode(ctx, owner.Name) {
			holders = slices.DeleteFunc(holders, func(p shard.Peer) bool { return p.ID == owner.ID })
		}
	}
	return holders
}

// peek asks other nodes, which answer from memory or not at all.
func (f *finder) peek(ctx context.Context, holders []shard.Peer, k request.Key,
	opts cache.ReadOptions) (a cache.Answer, ok bool) {
	definition, known := f.node.Definition(k.Kind)
	if len(holders) == 0 || !known || opts.HasMaxAge && opts.MaxAge == 0 {
		return a, false
	}
	sent := f.node.Now()
	if a, ok = f.peers.Peek(ctx, holders, k.Tenant, definition, k.Key); !ok {
		return a, false
	}
	a.AsOf, a.ReadBy = max(1, sent-a.Age), f.node.Now()
	return a, satisfies(&a, &opts)
}

// satisfies reports whether an answer is within the bounds of a read. A provisional answer
// does not satisfy a token.
func satisfies(a *cache.Answer, opts *cache.ReadOptions) bool {
	switch {
	case opts.MinVersion > 0 && (!a.Versioned || a.Version < opts.MinVersion),
		opts.HasMaxAge && a.Age > opts.MaxAge,
		opts.AsOf > 0 && a.State == cache.Provisional:
		return false
	}
	return a.AsOf >= opts.ReadBy
}

// hedgeDelay is how long an owner waits for its own origin read before it also asks another
// owner. Most origin reads take less.
const hedgeDelay = 400 * time.Millisecond

type readFunc func(context.Context) (Result, error)

// hedge runs first, and also second once first is slow or unavailable. It returns the first
// success. Any other error of first ends the read. If both fail, it returns first's error.
//
// While the origin is congested, first is slow because it queues. Second would only add to that.
func hedge(ctx context.Context, first, second readFunc, congested func() bool) (Result, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	slow := time.NewTimer(hedgeDelay)
	defer slow.Stop()
	firstDone, secondDone := start(ctx, first), (<-chan outcome)(nil)
	var firstErr error
	for running := 1; running > 0; {
		select {
		case o := <-firstDone:
			if o.err == nil || !request.IsUnavailable(o.err) {
				return o.res, o.err
			}
			firstErr = o.err
			running--
		case o := <-secondDone:
			if retry.OfError(nil).YieldsTo(grade(&o.res, o.err)) {
				return o.res, nil
			}
			running--
		case <-slow.C:
			if congested() {
				slow.Reset(hedgeDelay)
				continue
			}
		}
		if secondDone == nil {
			secondDone = start(ctx, second)
			running++
		}
	}
	return Result{}, firstErr
}

type outcome struct {
	res Result
	err error
}

// start runs a read in a goroutine. A panic becomes the read's error.
func start(ctx context.Context, read readFunc) <-chan outcome {
	done := make(chan outcome, 1) // has room: nobody may be waiting any more
	go func() {
		defer request.Recover(func(err error) { done <- outcome{err: err} })
		res, err := read(ctx)
		done <- outcome{res, err}
	}()
	return done
}
