package session

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client/internal/near"
)

const (
	// maxTries bounds the sessions that one call tries.
	maxTries = 3
	// proofSkew is more than the time in which all nodes lose their proofs if the database fails.
	proofSkew = 2 * time.Second
)

// Pool holds the sessions of one token.
type Pool struct {
	all    *Pools
	config *Config
	token  string
	scope  uint64
	stop   context.CancelFunc
	// ready is closed when the first attempts to connect have ended, or take too long.
	ready    chan struct{}
	changed  chan struct{} // pokes run
	idle     atomic.Int64  // a [time.Duration] since the last call, in whole seconds
	routes   atomic.Pointer[routes]
	spelling spelling
	// metStranger asks for the ring at once, because a member may have restarted.
	metStranger atomic.Bool
}

func newPool(all *Pools, token string, scope uint64, stop context.CancelFunc) *Pool {
	p := &Pool{
		all: all, config: &all.config, token: token, scope: scope, stop: stop,
		ready: make(chan struct{}), changed: make(chan struct{}, 1),
	}
	p.routes.Store(new(routes))
	return p
}

func (p *Pool) key(tenant, kind, key string) near.Key {
	return near.Key{Scope: p.scope, Tenant: tenant, Kind: kind, Key: key}
}

// Copies returns the copies of a tenant that count as fresh.
func (p *Pool) Copies(tenant string, now near.Instant) near.View {
	return p.config.Store.View(p.scope, tenant, now)
}

// CopiesAt is [Pool.Copies] if they come from the given session.
func (p *Pool) CopiesAt(s *Session, tenant string, now near.Instant) near.View {
	return p.Copies(tenant, now).On(s.shelf)
}

// Request asks for entries of one tenant.
type Request struct {
	Tenant, Traceparent string
	Keep                bool
	// AllInputs offers room for all inputs of the tenant's decisions.
	AllInputs bool
	// Only is the one session that may answer. Nil: any.
	Only  *Session
	Reads []Read
}

// Read gets results for the reads without one. If a session ends or stalls, it goes on with the
// next. It returns the last session that it asked, or nil.
func (p *Pool) Read(ctx context.Context, req Request) (last *Session, complete bool) {
	for i := range req.Reads {
		if !req.Reads[i].fits(req.Tenant) {
			return nil, false
		}
	}
	for tried := []*Session(nil); ; tried = append(tried, last) {
		s := p.Pick(ctx, req.Tenant, tried)
		if s == nil || (req.Only != nil && s != req.Only) {
			return last, false
		}
		if last != nil && !p.config.AdmitRetry(s.Address.URL) {
			return last, false
		}
		if last, complete = s, s.read(ctx, req); complete || ctx.Err() != nil {
			return last, complete
		}
		p.all.failovers.Add(1)
	}
}

// Pick returns the best session for a tenant that a call has not tried, or nil. It prefers the
// primary, then the other owners, then the node that gave the copies, then any node. One that
// drains or is cut off from the database comes last.
func (p *Pool) Pick(ctx context.Context, tenant string, tried []*Session) *Session {
	if len(tried) >= maxTries {
		return nil
	}
	p.awaitStart(ctx)
	r, hash := p.routes.Load(), xxhash.Sum64String(p.spelling.of(tenant))
	for _, i := range r.owners(hash) {
		if s := r.members[i]; r.prefers(s) && !slices.Contains(tried, s) {
			return s
		}
	}
	// In an outage, only the replica that has served a tenant has it.
	holder := p.config.Store.Holder(p.scope, tenant)
	var preferred, other *Session
	for i := range r.all {
		switch s := r.all[(hash+uint64(i))%uint64(len(r.all))]; {
		case slices.Contains(tried, s), !s.live.Load():
		case !r.prefers(s):
			other = s
		case preferred == nil, s.shelf == holder:
			preferred = s
		}
	}
	return cmp.Or(preferred, other)
}

// prefers reports whether a session, which may be nil, should get new reads.
func (r *routes) prefers(s *Session) bool {
	if !s.isWilling() {
		return false
	}
	provenLonger := func(other *Session) bool {
		return other.live.Load() && other.lastProof().Sub(s.lastProof()) > proofSkew
	}
	isCutOff := s.Lease().GetUnproven() && slices.ContainsFunc(r.all, provenLonger)
	return !isCutOff
}

// isWilling reports whether a session, which may be nil, wants new reads.
func (s *Session) isWilling() bool { return s != nil && s.live.Load() && !s.Lease().Draining }

// awaitStart lets the first calls of a token find their sessions.
func (p *Pool) awaitStart(ctx context.Context) {
	select {
	case <-p.ready:
		return
	default:
	}
	ctx, cancel := WithPatience(ctx)
	defer cancel()
	select {
	case <-p.ready:
	case <-ctx.Done():
	}
}

// WithPatience bounds a step that a call can do without. It leaves most of the time for the rest.
func WithPatience(ctx context.Context) (context.Context, context.CancelFunc) {
	patience := time.Second
	if deadline, ok := ctx.Deadline(); ok {
		patience = min(patience, time.Until(deadline)/3)
	}
	return context.WithTimeout(ctx, patience)
}

// hasMoved reports whether a session takes a hop for a tenant, while another would not.
func (p *Pool) hasMoved(tenant string, from *Session) (moved bool) {
	r := p.routes.Load()
	for _, i := range r.owners(xxhash.Sum64String(tenant)) {
		if r.ring.Members[i].GetName() == from.Lease().Node {
			return false
		}
		moved = moved || r.prefers(r.members[i])
	}
	return moved
}

// routes is a snapshot of the ring and the open sessions.
type routes struct {
	ring    *tenantryv1.Ring // valid or nil
	members []*Session       // by index in the ring; nil without a session
	all     []*Session
}

func (r *routes) owners(hash uint64) []uint32 {
	if r.ring == nil {
		return nil
	}
	replicas := uint64(r.ring.Replicas)
	return r.ring.Owners[hash%uint64(r.ring.Partitions)*replicas:][:replicas]
}

// isUsable reports whether this client knows the hash of a ring, and its table is whole.
func isUsable(r *tenantryv1.Ring) bool {
	isOutside := func(i uint32) bool { return uint64(i) >= uint64(len(r.GetMembers())) }
	return strings.HasPrefix(r.GetAlgorithm(), "consistent-1.1+1/xxhash64/") &&
		r.GetPartitions() > 0 && !slices.ContainsFunc(r.GetOwners(), isOutside) &&
		uint64(len(r.GetOwners())) == uint64(r.GetPartitions())*uint64(r.GetReplicas())
}

// spelling guesses the tenants.case of the cluster from its answers. A wrong guess costs a hop.
type spelling struct{ folds, upper atomic.Bool }

// learn takes a name that a node has changed.
func (s *spelling) learn(tenant string) {
	s.upper.Store(tenant != strings.ToLower(tenant))
	s.folds.Store(true)
}

func (s *spelling) of(tenant string) string {
	switch {
	case !s.folds.Load():
		return tenant
	case s.upper.Load():
		return strings.ToUpper(tenant)
	}
	return strings.ToLower(tenant)
}
