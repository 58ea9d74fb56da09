package shard

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/shard/internal/audit"
	"github.com/tenantry/tenantry/subscriber"
)

// The results of an [Auditor].
type (
	// AuditReport has the numbers of comparisons by kind, and the latest disagreements.
	AuditReport = audit.Report
	// AuditProgress is the state of [Auditor.CompareTenant].
	AuditProgress = audit.Progress
	// Comparison is the result of [Auditor.Compare].
	Comparison = audit.Comparison
)

// AuditConfig configures an [Auditor].
type AuditConfig struct {
	// PerSecond is the ceiling of origin reads for samples. Below it, they follow the traffic; see
	// [Auditor.CountAnswer]. Default: no samples.
	PerSecond int
	// MaxLag is [cache.Config.MaxLag].
	MaxLag time.Duration
	// HasRoom reports whether the origin can take a read without delaying a client. It is required.
	HasRoom func(tenant string, kind *cache.Kind) bool
	// Invalidate invalidates entries on another node. It is required in a cluster.
	Invalidate func(context.Context, Peer, Invalidation) (nodes []string, err error)
	// Registerer registers the metrics. Default: none.
	Registerer prometheus.Registerer
}

// Auditor compares the FRESH answers of a node with the origin. If one disagrees, every owner
// drops it and verifies its kind (C11). It is safe for concurrent use.
type Auditor struct {
	node     *Node
	audit    *audit.Auditor
	healer   *healer
	verifier *verifier
	sampling bool
	full     chan struct{} // one for each running CompareTenant
}

// maxFullAudits limits the concurrent calls of [Auditor.CompareTenant].
const maxFullAudits = 4

// errAuditLimit reports that a node compares too many whole tenants at once.
var errAuditLimit = errors.New("4 full audits are running on this node; try again later")

// NewAuditor returns the auditor of a node. Call it at most once, before [Node.Run].
func NewAuditor(n *Node, cfg AuditConfig) *Auditor {
	a := &Auditor{
		node: n, healer: newHealer(n.PossibleHolders, cfg.Invalidate, n.log),
		sampling: cfg.PerSecond > 0, full: make(chan struct{}, maxFullAudits),
	}
	a.verifier = newVerifier(a.verifyEverywhere)
	n.auditor = audit.New(audit.Config{
		Cache: n.cache, PerSecond: cfg.PerSecond, MaxLag: cfg.MaxLag, HasRoom: cfg.HasRoom,
		Heal: a.heal, Logger: n.log, Registerer: cfg.Registerer,
	})
	n.auditor.ExportKinds(n.kinds.Load().cached)
	a.audit = n.auditor
	return a
}

// heal acts on a finding. The entry goes at once, and the rest of its kind waits for its turn.
func (a *Auditor) heal(d *audit.Disagreement) {
	a.healer.add(Invalidation{
		Tenant: d.Tenant, Kind: d.Kind, Keys: []string{d.Key},
		Unconditional: d.Served.String() == d.Origin.String(),
	})
	a.verifier.add(tenantKind{d.Tenant, d.Kind}, d.At)
}

func (a *Auditor) verifyEverywhere(k tenantKind) {
	what := Invalidation{Tenant: k.tenant, Kind: k.kind, Verify: true}
	if _, err := a.Invalidate(what); err == nil { // or a reload has removed the kind
		a.healer.add(what)
	}
}

// Run takes samples and heals other owners until ctx ends.
func (a *Auditor) Run(ctx context.Context) error {
	var running sync.WaitGroup
	running.Go(func() { a.audit.Run(ctx) })
	running.Go(func() { a.healer.run(ctx) })
	running.Go(func() { a.verifier.run(ctx) })
	running.Wait()
	return nil
}

// CountAnswer counts a decision or a read that this node has answered itself. Twelve of them allow
// one origin read. Without them, only tenants with a watch get samples: one in 4 s, all together.
// Package rpc calls it. It never waits, and concurrent calls do not slow each other down.
func (a *Auditor) CountAnswer() { a.audit.CountAnswer() }

// CountInput is [Auditor.CountAnswer] for a read of a client that decides for itself. It counts a
// quarter, because a decision has four inputs.
func (a *Auditor) CountInput() { a.audit.CountInputs(1) }

// Report returns the results of the matching tenants since the start, and whether the node takes
// samples. With many tenants, some counts lose their tenant and belong to the empty name.
func (a *Auditor) Report(match func(tenant string) bool) (_ AuditReport, sampling bool) {
	return a.audit.Report(match), a.sampling
}

// Compare compares an entry with the origin. It does not activate the tenant.
//
// Errors: [*UnknownKindError], [ErrNotCached], [*cache.FaultError].
func (a *Auditor) Compare(ctx context.Context, tenant, kind, key string) (Comparison, error) {
	t, k, err := a.node.findCached(tenant, kind)
	if t == nil {
		return Comparison{}, err
	}
	return a.audit.Compare(ctx, t.cache, k, key)
}

// CompareTenant compares all lists and entries of an active tenant at the rate of resyncs. Progress
// is called from several goroutines and must not wait. With an error, the report is incomplete.
//
// Errors: [errAuditLimit], [*cache.FaultError], and the error of ctx.
func (a *Auditor) CompareTenant(ctx context.Context, tenant string,
	progress func(AuditProgress)) (AuditReport, error) {
	n, t := a.node, a.node.lookup(tenant)
	if t == nil {
		return AuditReport{}, nil
	}
	select {
	case a.full <- struct{}{}:
		defer func() { <-a.full }()
	default:
		return AuditReport{}, errAuditLimit
	}
	return a.audit.CompareTenant(ctx, t.cache, n.kinds.Load().listed, n.loader.pace, progress)
}

// Invalidate discards entries of a kind on this node; see [cache.Tenant.Discard]. Without keys, it
// discards or verifies the whole kind, and reads its list again. It reports whether the tenant is
// active.
//
// Errors: [*UnknownKindError], [ErrNotCached].
func (a *Auditor) Invalidate(what Invalidation) (active bool, err error) {
	t, k, err := a.node.findCached(what.Tenant, what.Kind)
	if t == nil {
		return false, err
	}
	for _, key := range what.Keys {
		t.cache.Discard(k, key)
	}
	switch {
	case what.Verify:
		a.verifier.begin(tenantKind{t.name, k.Name})
		a.node.metrics.doubt(subscriber.CauseAudit)
		t.distrust(k)
	case len(what.Keys) == 0:
		t.cache.DiscardKind(k)
	}
	return true, nil
}

// distrust is [tenant.doubt] for a kind that has changed without events.
func (t *tenant) distrust(k *cache.Kind) {
	t.cache.Distrust(k)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.recount()
}
