package dispatch

import (
	"context"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/internal/retry"
)

// miss is the read of an entry that is not in the memory of this node.
type miss struct {
	finder  *finder
	key     request.Key
	bounds  Bounds
	options cache.ReadOptions
	plan    plan
}

// readMiss reads an entry that is not in memory. Other nodes may have missed a recent event, and
// trust an origin that lags behind it. So after one, this node asks no previous holder or leader,
// and a decision or a library asks another owner only if the origin fails. The same holds for each
// current read, whose event may still be on its way. A kind that changes only by commits has no
// such event, and each owner proves its current answer itself.
func (f *finder) readMiss(ctx context.Context, k request.Key, b Bounds, opts cache.ReadOptions,
	mayForward bool) (Result, error) {
	isRecent := b.IsCurrent() || f.node.HasRecentEvent(k.Tenant, k.Kind, k.Key)
	var held cache.Answer
	isHeld := false
	if !isRecent {
		held, isHeld = f.askHolders(ctx, f.holdersToAsk(ctx, k, opts, mayForward), k, opts)
	}
	mayBeDisputed := opts.Decision && held.State == cache.Provisional
	if isHeld && !mayBeDisputed {
		return Result{Answer: held}, nil
	}

	s := situation{
		isAlone:     !mayForward || len(f.node.OtherOwners(k.Tenant)) == 0,
		mayKnowMore: isRecent && (b.decision || b.library),
	}
	if b.IsCurrent() {
		s.mayKnowMore = f.node.MayHaveEvents(k.Kind)
	}
	if !s.isAlone && !isRecent {
		s.hasLeader = f.node.DefersToLeader(k.Tenant, k.Kind, k.Key, opts)
	}
	r := miss{f, k, b, opts, planFor(s)}.executor().run(ctx)
	if !isHeld || r.Err != nil || r.Value.IsInDispute() {
		return r.Value, r.Err
	}
	return joinSides(&held, &r.Value, opts)
}

// forward finishes a read that a node without the tenant has sent to the owners.
func (f *finder) forward(ctx context.Context, sent Sent, k request.Key,
	b Bounds) (Result, error) {
	first := toReply(f.awaitEntry(ctx, sent, k, b))
	if first.Grade == retry.Fresh { // nearly all reads end here, and allocate no executor
		return first.Value, nil
	}
	s := situation{forwards: true, mayKnowMore: b.decision || b.IsCurrent()}
	r := miss{finder: f, key: k, bounds: b, plan: planFor(s)}.executor().resume(ctx, first)
	return r.Value, r.Err
}

func (m miss) executor() executor[Result] {
	e := executor[Result]{plan: m.plan, finder: m.finder, ask: m.ask}
	e.originFailed = m.bounds.originFailed
	if m.bounds.bothSides {
		e.join = joinWeak
	}
	return e
}

// ask asks one source for the entry.
func (m miss) ask(ctx context.Context, from source, earlier retry.Outcome) Reply[Result] {
	f := m.finder
	switch {
	case from == origin:
		if m.plan.second == owners {
			m.options.HasOtherSource = true
		}
		return toReply(f.readOrigin(ctx, m.key, m.options))
	case from == memory:
		return toReply(f.readLastResort(m.key, m.options))
	case from == sharedOrigin && m.plan.second == sharedOrigin && earlier.Grade == retry.Silent:
		// No owner has replied. One that was only busy may be back when the origin has failed.
		m.plan = plan{sharedOrigin, owners, ifUnavailable}
		return m.executor().run(ctx)
	case from == sharedOrigin:
		return toReply(f.read(ctx, m.key, m.bounds.AfterOwners(), false))
	case from == leader:
		m.bounds.hasOtherSource = true
		r := toReply(f.readAfter(ctx, m.key, m.bounds, earlier))
		// The feed of this node may have passed a change that the leader has yet to apply.
		r.Value.TTL = 0
		return r
	case earlier.StandsIn:
		return toReply(f.readAfter(ctx, m.key, m.bounds, earlier))
	}
	return toReply(f.insistOnOwners(ctx, m.key, m.bounds))
}
