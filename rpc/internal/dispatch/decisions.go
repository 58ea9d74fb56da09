package dispatch

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/internal/retry"
)

// HasTenant reports whether this node may read a tenant from its memory: it is an owner, or it
// still holds the tenant.
func (d *Dispatcher) HasTenant(tenant string) bool { return d.finder.hasTenant(tenant) }

// OriginTimeout returns the limit of one origin read.
func (d *Dispatcher) OriginTimeout() time.Duration { return d.originTimeout }

// IsActive reports whether a tenant is active on this node.
func (d *Dispatcher) IsActive(tenant string) bool { return d.node.Holds(tenant) }

// RowsUnchanged reports whether this node has handled each committed row of a tenant's kinds.
func (d *Dispatcher) RowsUnchanged(ctx context.Context, tenant string, kinds []string) bool {
	return d.node.RowsUnchanged(ctx, tenant, kinds)
}

// IsSettled reports whether the origin lags behind no event that this node has had for an entry.
func (d *Dispatcher) IsSettled(k request.Key) bool {
	return !d.node.HasRecentEvent(k.Tenant, k.Kind, k.Key)
}

// Floor returns a version of an entry below which this node knows each one to be old, or 0.
func (d *Dispatcher) Floor(k request.Key) uint64 { return d.node.Floor(k.Tenant, k.Kind, k.Key) }

// IsCritical reports whether a kind has the class critical.
func (d *Dispatcher) IsCritical(kind string) bool { return d.node.IsCritical(kind) }

// Caches reports whether nodes keep the entries of a kind.
func (d *Dispatcher) Caches(kind string) bool {
	_, ok := d.node.Definition(kind)
	return ok
}

// Input is an entry that a decision depends on, or the error of its read.
type Input struct {
	Result

	Key request.Key
	Err error
}

// ReadInput reads an entry for a decision. It asks the owners only with mayForward. The value goes
// into no response, so it reserves no memory.
func (d *Dispatcher) ReadInput(ctx context.Context, k request.Key, b Bounds,
	mayForward bool) (Result, error) {
	res, err := d.read(ctx, k, b.ForDecision(), mayForward)
	if err == nil && b.asksFloor && res.Versioned {
		err = d.finder.checkOwnersFloor(ctx, k, &res)
	}
	if err != nil {
		return Result{}, err
	}
	return res, nil
}

// AwaitVerdicts finishes a question that was sent to the owners, with a verdict for each operation.
// The error is the owner's, or one of [peers.Peers.Get].
func AwaitVerdicts(ctx context.Context, sent Sent,
	b Bounds) (_ []*tenantryv1.PeerVerdict, c CombinedFreshness, _ error) {
	a, err := sent.await(ctx)
	if err != nil {
		return nil, c, err
	}
	if e := a.Result.GetError(); e != nil {
		return nil, c, request.FromBatch(e)
	}
	f := a.Result.GetFreshness()
	if err := checkCurrent(f, b); err != nil {
		return nil, c, err
	}
	return a.Verdicts, CombinedFreshness{
		State: cache.State(f.GetState() - 1), Source: cache.Source(f.GetSource() - 1),
		Age: localAge(f.GetAge().AsDuration(), a.Took, b), Node: a.Node, epoch: a.Epoch,
		token: f.GetToken(), isCurrent: f.GetCurrent(), StandsIn: a.StandsIn, IsSettled: a.IsSettled,
	}, nil
}

// AfterOwners goes on after the owners' reply to a question. If they cannot decide, or lack the
// origin, this node does. Decide may read the inputs from the owners only with mayForward.
func AfterOwners[T any](ctx context.Context, d *Dispatcher, first Reply[T],
	decide func(ctx context.Context, mayForward bool) Reply[T]) Reply[T] {
	ask := func(ctx context.Context, _ source, earlier retry.Outcome) Reply[T] {
		return decide(ctx, earlier.Grade == retry.Silent)
	}
	p := planFor(situation{forwards: true, mayKnowMore: true})
	return executor[T]{plan: p, finder: d.finder, ask: ask}.resume(ctx, first)
}

// CombinedFreshness is the freshness of an answer made of several entries.
type CombinedFreshness struct {
	State cache.State // the worst of all entries
	// Source is the origin if the answer waited for it. Otherwise it is the source of the entry that
	// decided State.
	Source cache.Source
	Age    time.Duration // the greatest
	Node   string        // another node that answered; empty: this one
	epoch  uint64        // of Node
	token  []byte

	// StandsIn is set if an entry stands in for the origin's, and none is in dispute.
	StandsIn bool
	// IsSettled is set with StandsIn if [Dispatcher.IsSettled] holds for all entries.
	IsSettled bool
	// Silence is the longest [cache.Answer.Silence] of the entries that stand in or are STALE.
	Silence   time.Duration
	isCurrent bool // all entries have the same bounds
}

// Combine counts the inputs of a decision as answers, and returns their freshness. It ignores
// those with an error. The token covers the first inputs, up to a number. A client's token may
// cover [MaxKeyStates].
func (d *Dispatcher) Combine(inputs []Input, tokenStates int) (c CombinedFreshness) {
	d.answers.countForAudit()
	if tokenStates > 0 {
		c.token = d.tokenOf(inputs[:min(len(inputs), tokenStates)])
	}
	hasDispute := false
	for i := range inputs {
		in := &inputs[i]
		if in.Err != nil {
			continue
		}
		d.answers.countEntry(&in.Answer)
		c.add(in.State, in.Source, in.Age)
		c.isCurrent = c.isCurrent || in.isCurrent
		if in.Remote != nil {
			c.Node, c.epoch = in.Remote.Node, in.Remote.Epoch
		}
		c.StandsIn = c.StandsIn || in.StandsIn
		hasDispute = hasDispute || in.IsInDispute()
		if in.StandsIn || in.State == cache.Stale {
			c.Silence = max(c.Silence, cmp.Or(in.Silence, math.MaxInt64))
		}
	}
	c.StandsIn = c.StandsIn && !hasDispute
	c.IsSettled = c.StandsIn
	for i := 0; i < len(inputs) && c.IsSettled; i++ {
		c.IsSettled = d.IsSettled(inputs[i].Key)
	}
	return c
}

// tokenOf returns the token of the inputs that have no error.
func (d *Dispatcher) tokenOf(inputs []Input) []byte {
	token := appendToken(make([]byte, 0, tokenHeader+len(inputs)*maxKeyStateSize))
	for i := range inputs {
		if in := &inputs[i]; in.Err == nil {
			token = extendToken(token, new(d.stateOf(in.Key, &in.Result)))
		}
	}
	return token
}

func (c *CombinedFreshness) add(state cache.State, source cache.Source, age time.Duration) {
	isWorst := state > c.State || (state == c.State && age >= c.Age)
	if source == cache.SourceOrigin || (isWorst && c.Source != cache.SourceOrigin) {
		c.Source = source
	}
	c.State, c.Age = max(c.State, state), max(c.Age, age)
}

// ToProto returns the message. It has no version.
func (c *CombinedFreshness) ToProto(d *Dispatcher) *tenantryv1.Freshness {
	m := c.ToItem(new(FreshnessBuffer), time.Now())
	if m.Node, m.Epoch = c.Node, c.epoch; c.Node == "" {
		m.Node, m.Epoch = d.AnsweredBy(nil)
	}
	return m
}

// ToItem returns the message for one item of a batch, without the node.
func (c *CombinedFreshness) ToItem(buf *FreshnessBuffer, now time.Time) *tenantryv1.Freshness {
	m := buf.fill(&cache.Answer{State: c.State, Source: c.Source, Age: c.Age}, now)
	m.Token, m.Current = c.token, c.isCurrent
	return m
}
