package shard

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/shard/ring"
)

// placement is the ring as this node sees it, and this node's phase. followMembers is the
// only writer of the view. Readers load it without a lock.
type placement struct {
	self    string  // name of this node
	members members // nil: this node has no cluster and owns every tenant
	rings   *ring.Shared
	view    atomic.Pointer[view]
	phase   atomic.Int32 // a phase
	log     *slog.Logger
}

// phase is the progress of this node as a member. It only grows.
type phase int32

const (
	phaseDiscovering phase = iota // does not know the other members; activates no tenant
	phaseWarming                  // activates and loads the tenants that it will own
	phaseReady                    // may own tenants
	phaseLeaving                  // activates no tenant
)

// members is the membership of the cluster.
type members interface {
	// Alive returns the members that are not gone, including this node.
	Alive() []Peer
	// Changed receives a value whenever the result of Alive may have changed.
	Changed() <-chan struct{}
}

// newPlacement returns the placement of a node without a cluster.
func newPlacement(log *slog.Logger) *placement {
	p := &placement{log: log}
	p.phase.Store(int32(phaseWarming))
	p.view.Store(&view{changed: make(chan struct{})})
	return p
}

// advance moves to a later phase. It never goes back.
func (p *placement) advance(to phase) {
	for now := p.phase.Load(); now < int32(to); now = p.phase.Load() {
		if p.phase.CompareAndSwap(now, int32(to)) {
			return
		}
	}
}

func (p *placement) hasReached(at phase) bool { return phase(p.phase.Load()) >= at }

// ringKnown reports whether this node knows the other members. Before that, the ring does
// not say which tenants it owns.
func (p *placement) ringKnown() bool { return p.hasReached(phaseWarming) }

// Drain tells the node that it will end soon. It is no longer ready, and activates no
// tenant.
func (p *placement) Drain() { p.advance(phaseLeaving) }

// Leaving reports whether [Node.Drain] has been called.
func (p *placement) Leaving() bool { return p.hasReached(phaseLeaving) }

// ReadyToOwn reports whether the node may enter the ring: [Node.Warm] has returned, and
// the node is not leaving. Losing the bus later changes nothing (C8).
func (p *placement) ReadyToOwn() bool { return p.hasReached(phaseReady) && !p.Leaving() }

// A burst of membership changes, such as the failure of a rack, leads to one new ring. It
// is built after ringQuietPeriod without a change, or after maxRingDelay.
const (
	ringQuietPeriod = 100 * time.Millisecond
	maxRingDelay    = time.Second
)

// followMembers updates the view after each change of the members, until ctx ends.
func (p *placement) followMembers(ctx context.Context, onChange func(before, after *view)) {
	for {
		p.updateView(ctx, onChange)
		select {
		case <-p.members.Changed():
		case <-ctx.Done():
			return
		}
		p.awaitQuiet(ctx)
	}
}

// awaitQuiet waits until the members stop changing.
func (p *placement) awaitQuiet(ctx context.Context) {
	limit := time.NewTimer(maxRingDelay)
	defer limit.Stop()
	quiet := time.NewTimer(ringQuietPeriod)
	defer quiet.Stop()
	for {
		select {
		case <-p.members.Changed():
			quiet.Reset(ringQuietPeriod)
		case <-quiet.C:
			return
		case <-limit.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// updateView builds the view of the current members. It stores the view, calls onChange,
// and then closes the changed channel of the old view. So a reader that waits for the
// channel finds the new view, and the effects of onChange.
func (p *placement) updateView(ctx context.Context, onChange func(before, after *view)) {
	after, err := p.newView(ctx, p.members.Alive())
	if err != nil {
		return // ctx has ended
	}
	before := p.view.Load()
	after.succeed(before)
	p.view.Store(after)
	if before.epoch() != after.epoch() {
		owned, _ := ring.Changes(nil, after.ring, p.self)
		p.log.Info("ring changed", "epoch", after.epoch(), "members", len(after.peers),
			"partitions", len(owned))
	}
	onChange(before, after)
	close(before.changed)
}

// newView returns the view of the members. It fails only if ctx ends.
func (p *placement) newView(ctx context.Context, members []Peer) (v *view, err error) {
	v = &view{name: p.self, changed: make(chan struct{}), otherMembers: make(map[string]Peer)}
	var ready, joining []Peer
	for _, m := range members {
		if m.Ready {
			ready = append(ready, m)
		}
		switch {
		case m.Name != v.name:
			v.otherMembers[m.ID] = m
		case !m.Ready && !p.Leaving():
			joining = append(joining, m)
		}
	}
	if len(ready) == 0 {
		return v, nil
	}
	if v.ring, err = p.rings.Ring(ctx, ringMembers(ready)); err != nil {
		return nil, err
	}
	v.peers = inRingOrder(v.ring, ready)
	v.self, v.inRing = v.ring.Index(v.name)
	if len(joining) > 0 {
		v.next, err = p.rings.Ring(ctx, ringMembers(append(ready, joining...)))
	}
	return v, err
}

// awaitMembers waits until the view shows the members as they are. It returns false if ctx
// ends first.
func (p *placement) awaitMembers(ctx context.Context) bool {
	for {
		v := p.view.Load()
		outdated := slices.ContainsFunc(p.members.Alive(), func(m Peer) bool {
			seen, ok := v.otherMembers[m.ID]
			return m.Name != p.self && (!ok || seen.Ready != m.Ready)
		})
		if !outdated {
			return true
		}
		select {
		case <-v.changed:
		case <-ctx.Done():
			return false
		}
	}
}

func ringMembers(peers []Peer) []ring.Member {
	all := make([]ring.Member, len(peers))
	for i, p := range peers {
		all[i] = ring.Member{Name: p.Name, Zone: p.Zone}
	}
	return all
}

// inRingOrder returns the peers in the order of the ring's members.
func inRingOrder(r *ring.Ring, ready []Peer) []Peer {
	peers := make([]Peer, len(r.Members()))
	for _, p := range ready {
		if i, ok := r.Index(p.Name); ok {
			peers[i] = p
		}
	}
	return peers
}

// Owns reports whether this node is an owner of a tenant.
func (p *placement) Owns(tenant string) bool { return p.view.Load().owns(tenant) }

// Leads reports whether this node owns a tenant, and no earlier owner has a live bus.
func (p *placement) Leads(tenant string) bool {
	v := p.view.Load()
	isLive := func(owner Peer) bool { return owner.BusLive }
	return v.owns(tenant) && !slices.ContainsFunc(v.earlierOwners(tenant), isLive)
}

// OtherOwners returns the other owners of a tenant, the primary first.
func (p *placement) OtherOwners(tenant string) []Peer { return p.view.Load().otherOwners(tenant) }

// PossibleHolders returns the other nodes that may hold a tenant: its owners, its previous
// owners, and the members that are not ready.
func (p *placement) PossibleHolders(tenant string) []Peer {
	v := p.view.Load()
	all := v.previousHolders(tenant)
	for _, m := range v.otherMembers {
		if !m.Ready && !slices.ContainsFunc(all, func(q Peer) bool { return q.ID == m.ID }) {
			all = append(all, m)
		}
	}
	return all
}

// Peers returns the other members by name, including those that join or leave.
func (p *placement) Peers() []Peer {
	return slices.SortedFunc(maps.Values(p.view.Load().otherMembers),
		func(a, b Peer) int { return cmp.Compare(a.Name, b.Name) })
}

// Ring returns the ring and its members in the order of the ring, or nil without a ring.
// The node closes changed when the view changes.
func (p *placement) Ring() (r *ring.Ring, members []Peer, changed <-chan struct{}) {
	v := p.view.Load()
	return v.ring, v.peers, v.changed
}

// InRing reports whether this node is a member of the ring.
func (p *placement) InRing() bool { return p.view.Load().inRing }

// Epoch returns the epoch of the ring, or 0 without a ring.
func (p *placement) Epoch() uint64 { return p.view.Load().epoch() }

// Peer is a member of the cluster, as the other members see it.
type Peer struct {
	// Name survives a restart of the node. ID does not.
	ID, Name, Zone string
	// URL is the address of its RPC port, such as "http://10.0.0.7:7070".
	URL string
	// Token authenticates calls to it.
	Token string
	// BusLive reports whether all its bus connections were live when it last said so.
	BusLive bool
	// Ready reports whether it may own tenants. Otherwise it is joining or leaving.
	Ready bool
	// ProcessID identifies this start of the node to clients.
	ProcessID string
}

// view is the cluster as this node sees it. It is immutable.
type view struct {
	name    string // of this node
	ring    *ring.Ring
	self    uint32 // this node's index in the ring, if inRing
	inRing  bool
	peers   []Peer        // members of the ring, in its order
	changed chan struct{} // closed when the next view is in place
	// next is the ring with this node in it, while the node joins; else nil.
	next *ring.Ring
	// otherMembers are all members except this node, by ID.
	otherMembers map[string]Peer
	// ringGeneration grows when the ring changes or one of its members restarts. It
	// invalidates earlier announcements.
	ringGeneration uint32
	// busLiveSince is when the bus of any other member became live; zero: it is not.
	busLiveSince time.Time
	// pastRings are earlier rings, the newest first. Their owners may still hold tenants
	// that have moved since.
	pastRings []pastRing
}

type pastRing struct {
	ring  *ring.Ring
	peers []Peer // in the order of the ring
}

// maxPastRings limits the past rings. In a rolling restart, members change faster than
// many tenants can move.
const maxPastRings = 4

// owns reports whether this node is an owner of a tenant. Without a ring, every node owns
// every tenant: ownership is advice (C8).
func (v *view) owns(tenant string) bool {
	if v.ring == nil {
		return true
	}
	return v.inRing && slices.Contains(v.ring.Lookup(tenant), v.self)
}

// shouldHold reports whether this node owns a tenant, or will own it once it has joined.
func (v *view) shouldHold(tenant string) bool {
	if v.next == nil {
		return v.owns(tenant)
	}
	self, _ := v.next.Index(v.name)
	return slices.Contains(v.next.Lookup(tenant), self)
}

// previousHolders returns the living nodes that may hold a tenant. The primary of the
// previous ring comes first, because it has had the most reads. The other owners follow,
// and then the owners in past rings.
func (v *view) previousHolders(tenant string) []Peer {
	var all []Peer
	add := func(p Peer) {
		now, alive := v.otherMembers[p.ID]
		if alive && !slices.ContainsFunc(all, func(q Peer) bool { return p.ID == q.ID }) {
			all = append(all, now)
		}
	}
	if len(v.pastRings) > 0 {
		last := &v.pastRings[0]
		add(last.peers[last.ring.Lookup(tenant)[0]])
	}
	for _, p := range v.otherOwners(tenant) {
		add(p)
	}
	for _, past := range v.pastRings {
		for _, owner := range past.ring.Lookup(tenant) {
			add(past.peers[owner])
		}
	}
	return all
}

// otherOwners returns the owners of a tenant except this node, the primary first.
func (v *view) otherOwners(tenant string) []Peer {
	if v.ring == nil {
		return nil
	}
	owners := v.ring.Lookup(tenant)
	others := make([]Peer, 0, len(owners))
	for _, owner := range owners {
		if owner != v.self || !v.inRing {
			others = append(others, v.peers[owner])
		}
	}
	return others
}

// earlierOwners returns the owners of a tenant that come before this node, the primary first. If
// this node is no owner, that is all of them.
func (v *view) earlierOwners(tenant string) (earlier []Peer) {
	if v.ring == nil {
		return nil
	}
	for _, owner := range v.ring.Lookup(tenant) {
		if owner == v.self && v.inRing {
			break
		}
		earlier = append(earlier, v.peers[owner])
	}
	return earlier
}

// peerByName returns another member, or nil if this node does not see it yet.
func (v *view) peerByName(name string) *Peer {
	for _, p := range v.otherMembers {
		if p.Name == name {
			return &p
		}
	}
	return nil
}

func (v *view) epoch() uint64 {
	if v.ring == nil {
		return 0
	}
	return v.ring.Epoch()
}

// succeed adds to a new view the state that it inherits from the view before.
func (v *view) succeed(before *view) {
	sameRing := before.epoch() == v.epoch()
	sameID := func(a, b Peer) bool { return a.ID == b.ID }
	v.ringGeneration = before.ringGeneration
	if !sameRing || !slices.EqualFunc(before.peers, v.peers, sameID) {
		v.ringGeneration++
	}
	v.pastRings = before.pastRings
	if before.ring != nil && !sameRing {
		kept := before.pastRings[:min(len(before.pastRings), maxPastRings-1)]
		v.pastRings = append([]pastRing{{before.ring, before.peers}}, kept...)
	}
	if v.hasLiveBus() {
		if v.busLiveSince = before.busLiveSince; v.busLiveSince.IsZero() {
			v.busLiveSince = time.Now()
		}
	}
}

// hasLiveBus reports whether the bus of another member of the ring is live.
func (v *view) hasLiveBus() bool {
	for i := range v.peers {
		if v.peers[i].BusLive && (uint32(i) != v.self || !v.inRing) {
			return true
		}
	}
	return false
}
