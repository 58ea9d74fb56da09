package rpc

import (
	"context"
	"errors"
	"strconv"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/definition"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/entitlement"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/internal/retry"
	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/shard"
)

const (
	// maxPeerReads is the largest number of reads in one call of another node.
	maxPeerReads = 1000
	// maxPeerBytes bounds the values of one response together: a late response counts as
	// lost. Reads beyond it are deferred, each to a call of its own.
	maxPeerBytes = 4 << 20
	// maxPeerOperations does the same for the time that batches of decisions take.
	maxPeerOperations = 1000
)

// peerNode is this node as other nodes use it, apart from reads.
type peerNode interface {
	Now() time.Duration
	// ReceiveActivity learns from another owner which tenants are active there.
	ReceiveActivity(tenants []shard.Activity)
	// Peek answers from memory if the entry is known to be current. It changes nothing.
	Peek(tenant string, d shard.KindVersion, key string) (a cache.Answer, ok bool)
	// Export writes a tenant to another node.
	//
	// Errors: shard.ErrNotHeld, and the errors of to and ctx.
	Export(ctx context.Context, req shard.ExportRequest, wanted []shard.KindVersion, pageBytes int,
		to shard.ExportWriter) (cache.ExportResult, error)
	// TakeOver activates tenants that this node owns, so that the named node can release them.
	// It returns the states of all tenants.
	TakeOver(from string, tenants []shard.Activity) []shard.State
	// ActiveTenants passes the active tenants to page, the most read first.
	ActiveTenants(page func([]shard.Activity) error) error
}

// peerService serves other nodes, and nobody else. It never forwards (C8).
type peerService struct {
	node       peerNode
	name       string
	epoch      func() uint64
	dispatcher *dispatch.Dispatcher
	decisions  *entitlement.Service
	toError    func(error) *request.Error
	tracer     trace.Tracer // nil: no spans
}

func (s *peerService) Get(ctx context.Context,
	req *tenantryv1.PeerServiceGetRequest) (*tenantryv1.PeerServiceGetResponse, error) {
	n := len(req.GetReads())
	if n > maxPeerReads {
		return nil, request.InvalidField("reads", "more than "+strconv.Itoa(maxPeerReads))
	}
	b := &peerBatch{
		results: newResults(s.dispatcher, s.toError, n), request: req, tracer: s.tracer,
		peerResults: make([]tenantryv1.PeerResult, n), decisions: s.decisions,
		definitions: s.dispatcher.Definitions(),
	}
	if req.GetNoWait() {
		for i := range n {
			b.read(ctx, i)
		}
	} else {
		dispatch.Parallel(ctx, "", n, func(i int) { b.read(ctx, i) })
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return &tenantryv1.PeerServiceGetResponse{
		Results: b.finish(), Node: s.name, Epoch: s.epoch(), Rules: decision.Rules,
	}, nil
}

// peerBatch is a Get in progress.
type peerBatch struct {
	results

	request     *tenantryv1.PeerServiceGetRequest
	tracer      trace.Tracer
	decisions   *entitlement.Service
	definitions definition.Set // before the reads
	peerResults []tenantryv1.PeerResult
	operations  int // of the batches so far; only with no_wait, whose reads run in turn
}

// admitDefinition gives a result the hash of this node. On a conflict, it empties the result and
// returns false.
func admitDefinition(own definition.Set, read *tenantryv1.PeerRead, p *tenantryv1.PeerResult) bool {
	hash := own.Read(read)
	conflicts := !hash.Serves(read.GetDefinitionHash())
	if conflicts {
		p.Reset()
	}
	p.DefinitionHash = uint64(hash)
	return !conflicts
}

// read fills result i.
func (b *peerBatch) read(ctx context.Context, i int) {
	p := &b.peerResults[i]
	read := b.request.GetReads()[i]
	if !admitDefinition(b.definitions, read, p) {
		return
	}
	p.Result = &b.items[i]
	if read.GetTraceparent() != "" {
		var span trace.Span
		ctx, span = request.StartPeerRead(ctx, b.tracer, read)
		defer func() { request.EndPeerRead(span, read, p) }()
	}
	defer request.Recover(func(err error) { b.fail(i, err) })
	if patience := time.Duration(read.GetPatienceMs()) * time.Millisecond; patience > 0 {
		ctx = retry.WithLastCall(ctx, time.Now().Add(patience))
	}
	answer := b.readEntry
	if read.GetQuestion() != nil {
		answer = b.decide
	}
	p.Deferred = !answer(ctx, i, read, b.request.GetNoWait())
	if !p.Deferred {
		return
	}
	hasLastResort := read.GetLastResort() && answer(ctx, i, read, false) // its reads never wait
	if !hasLastResort {
		p.Result = nil
	}
}

// decide fills result i with the answer to a question, unless that would wait despite noWait.
func (b *peerBatch) decide(ctx context.Context, i int, read *tenantryv1.PeerRead,
	noWait bool) (ok bool) {
	p := &b.peerResults[i]
	if n := len(read.GetQuestion().GetOperations()); noWait && n > 1 {
		b.operations += n
		if b.operations > maxPeerOperations {
			return false
		}
	}
	switch d, err := b.decisions.DecideForPeer(ctx, read, noWait); {
	case errors.Is(err, entitlement.ErrNotInMemory):
		return false
	case err != nil:
		b.fail(i, err)
	default:
		p.Result.Freshness = d.Freshness.ToItem(&b.freshness[i], b.now)
		if d.Freshness.StandsIn {
			setStandIn(p, d.Freshness.Silence, d.Freshness.IsSettled)
		}
		for _, v := range d.Each() {
			p.Verdicts = append(p.Verdicts, &tenantryv1.PeerVerdict{
				Reasons: v.Reasons, CreditCost: v.Cost, AvailableCredits: v.Available,
				Role: v.Role, Roles: v.Roles,
			})
		}
	}
	return true
}

// readEntry fills result i with an entry of this node, unless that would wait despite noWait.
func (b *peerBatch) readEntry(ctx context.Context, i int, read *tenantryv1.PeerRead,
	noWait bool) (ok bool) {
	p := &b.peerResults[i]
	k := request.Key{Tenant: read.GetTenant(), Kind: read.GetKind(), Key: read.GetKey()}
	res, found, err := b.find(ctx, k, read, noWait)
	if err == nil && !found {
		return false
	}
	if err == nil && !read.GetForDecision() && !p.Deferred { // the node that decides counts it
		b.dispatcher.CountForPeer()
	}
	b.set(i, k, &res, err)
	if res.StandsIn {
		setStandIn(p, res.Silence, b.dispatcher.IsSettled(k))
	}
	if err != nil || res.State != cache.Fresh {
		p.Floor = b.dispatcher.Floor(k)
	}
	p.LeftMs = uint64(res.TTL / time.Millisecond)
	p.OriginSide = peers.SideToProto(res.Origin)
	if read.GetForDecision() || res.Since != 0 { // a copy needs only the start
		p.Span = peers.SpanToProto(&res.Answer, b.dispatcher.Now())
	}
	return true
}

func (b *peerBatch) find(ctx context.Context, k request.Key, read *tenantryv1.PeerRead,
	noWait bool) (res dispatch.Result, found bool, err error) {
	if err := k.Validate("key"); err != nil {
		return dispatch.Result{}, false, err
	}
	bounds, err := dispatch.ParsePeerBounds(read, k)
	if err != nil {
		return dispatch.Result{}, false, err
	}
	if noWait {
		return b.dispatcher.ReadCached(k, bounds)
	}
	res, err = b.dispatcher.Read(ctx, k, bounds)
	return res, true, err
}

func setStandIn(p *tenantryv1.PeerResult, silence time.Duration, isSettled bool) {
	p.StandsIn = true
	p.IsSettled = isSettled
	if silence > 0 {
		p.SilenceMs = uint64(silence/time.Millisecond) + 1
	}
}

// finish returns the results. It defers those that the response has no room for.
func (b *peerBatch) finish() []*tenantryv1.PeerResult {
	results := make([]*tenantryv1.PeerResult, len(b.peerResults))
	bytes := 0
	definitions := b.dispatcher.Definitions()
	hasReloaded := !definitions.Equal(b.definitions)
	for i := range b.peerResults {
		results[i] = &b.peerResults[i]
		markForPrevious(results[i], b.request.GetReads()[i])
		if hasReloaded && results[i].Result != nil { // the read may have used the new definition
			admitDefinition(definitions, b.request.GetReads()[i], results[i])
		}
		n := len(b.items[i].Value) + results[i].GetOriginSide().SizeVT() + results[i].GetSpan().SizeVT()
		for _, v := range results[i].GetVerdicts() {
			n += v.SizeVT()
		}
		if bytes += n; bytes <= maxPeerBytes || bytes == n {
			continue
		}
		bytes -= n
		results[i].Verdicts, results[i].OriginSide, results[i].Span = nil, nil, nil
		if b.request.GetNoWait() {
			results[i].Result, results[i].Deferred = nil, true
		} else {
			b.items[i].Freshness = nil
			b.fail(i, request.LimitExceeded("4 MiB of values in an answer to a node"))
		}
	}
	return results
}

// markForPrevious writes the fields that only release 0.8.0 reads. It takes a missing one for the
// sign of an older node. They can go with the next release. So can the rules of a FollowResponse,
// and flagShowsID of the gossip.
func markForPrevious(result *tenantryv1.PeerResult, read *tenantryv1.PeerRead) {
	result.ForDecision = read.GetForDecision()
	for _, v := range result.GetVerdicts() {
		v.NamesRoles = true
	}
}

// Keys lists the items of a kind for another node.
func (s *peerService) Keys(ctx context.Context,
	req *tenantryv1.KeysRequest) (*tenantryv1.KeysResponse, error) {
	k := request.Key{Tenant: req.GetTenant(), Kind: req.GetKind(), Key: "-"}
	if err := k.Validate("key"); err != nil {
		return nil, err
	}
	conflicts := func() bool {
		own := s.dispatcher.Definitions().Kind(k.Kind)
		return !own.Serves(req.GetDefinitionHash())
	}
	if conflicts() {
		return nil, shard.ErrNotHeld
	}
	keys, next, err := s.dispatcher.Keys(ctx, k.Tenant, k.Kind, req.GetCursor(),
		int(min(max(req.GetCount(), 1), dispatch.MaxKeys)))
	if conflicts() { // a reload came between
		return nil, shard.ErrNotHeld
	}
	return &tenantryv1.KeysResponse{Keys: keys, Cursor: next}, err
}

// Activity learns from another owner which tenants are active.
func (s *peerService) Activity(_ context.Context,
	req *tenantryv1.ActivityRequest) (*tenantryv1.ActivityResponse, error) {
	if len(req.GetTenants()) > shard.MaxTenantsPerCall {
		return nil, request.InvalidField("tenants", "more than "+strconv.Itoa(shard.MaxTenantsPerCall))
	}
	active := make([]shard.Activity, 0, len(req.GetTenants()))
	for _, t := range req.GetTenants() {
		if err := request.ValidateTenant("tenants", t.GetTenant()); err != nil {
			return nil, err
		}
		active = append(active, shard.Activity{
			Tenant: t.GetTenant(), Idle: max(0, t.GetIdle().AsDuration()), Watches: int(t.GetWatches()),
		})
	}
	s.node.ReceiveActivity(active)
	return &tenantryv1.ActivityResponse{}, nil
}
