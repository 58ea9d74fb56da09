package shard

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tenantry/tenantry/cache"
)

// The first owner of a tenant that is able to read its lists is the leader. The other owners wait
// for it, and import the result behind a fence. That holds for first loads, recoveries, refreshes,
// and second reads. Nobody is elected: an owner whose leader fails or refuses reads the origin
// itself, so a mistake costs only requests (C8).

// ListNeed is a list that an owner of a tenant asks the leader for.
type ListNeed struct {
	KindVersion
	// Read is set if clients read the kind at the asking node.
	Read bool
	// Renewal is set if the asking node has a current list, and needs the next one.
	Renewal bool
}

// ListReply answers a request for lists.
type ListReply struct {
	// Ready names the kinds to import.
	Ready []string
	// Loading is set if the leader still works on others. If not, the asking node reads the rest.
	Loading bool
}

// ListClient asks a leader for lists. If the [Cluster.Peers] lack it, each owner reads its own.
type ListClient interface {
	// AwaitLists calls [Node.AwaitLists] of another node. It fails if that node is silent.
	AwaitLists(ctx context.Context, at Peer, tenant Activity, needs []ListNeed) (ListReply, error)
}

// noLeader stands in for peers that are no ListClient.
type noLeader struct{}

func (noLeader) AwaitLists(context.Context, Peer, Activity, []ListNeed) (ListReply, error) {
	return ListReply{}, errors.ErrUnsupported
}

// LeaderPeeker asks a leader whether the origin has confirmed an event. If the [Cluster.Peers] lack
// it, each owner asks the origin.
type LeaderPeeker interface {
	// PeekLeader calls [Node.Peek] of another node.
	PeekLeader(ctx context.Context, at Peer, tenant string, d KindVersion,
		key string) (a cache.Answer, ok bool)
}

// firstOwner implements [cache.Leader].
type firstOwner struct {
	placement *placement
	peers     LeaderPeeker
}

func (o firstOwner) Exists(tenant string) bool {
	return len(o.placement.view.Load().earlierOwners(tenant)) > 0
}

func (o firstOwner) Peek(ctx context.Context, tenant string, k *cache.Kind,
	key string) (a cache.Answer, ok bool) {
	owners := o.placement.view.Load().earlierOwners(tenant)
	if len(owners) == 0 {
		return a, false
	}
	return o.peers.PeekLeader(ctx, owners[0], tenant, KindVersion{k.Name, k.Definition}, key)
}

// leaders returns the owners that come before this node, and may be able to read for it.
func (l *loader) leaders(t *tenant) []Peer {
	leaders := l.placement.view.Load().earlierOwners(t.name)
	if len(leaders) == 0 {
		return nil
	}
	switch bus := t.conn.status(); {
	case bus.Replicated: // its fence proves too little
		return nil
	case bus.Live && time.Since(bus.Since) > busGracePeriod:
		return slices.DeleteFunc(leaders, func(p Peer) bool { return !p.BusLive })
	}
	return leaders
}

// DefersToLeader reports whether a miss should go to another owner, because that one reads the list
// which answers it. So the reads of a tenant meet at one node, also without a bus. That does not
// pay for a query with tables: its list costs the database less than the proof for an import.
func (n *Node) DefersToLeader(tenant, kind, key string, o cache.ReadOptions) bool {
	k, t := n.kinds.Load().byName[kind], n.lookup(tenant)
	if k == nil || t == nil || k.IsQueried() {
		return false
	}
	if len(n.loader.leaders(t)) == 0 || !t.cache.PrefersList(k, key, o) {
		return false
	}
	n.loader.enqueue(t, true)
	return true
}

// outcome is the result of asking other nodes for lists.
type outcome uint8

const (
	ownTurn     outcome = iota // this node reads what is still due
	leaderLoads                // ask again later
)

// takeFromOthers imports the lists that other nodes have, or that the leader reads now.
func (l *loader) takeFromOthers(ctx context.Context, t *tenant, w *work) outcome {
	kinds := w.lists
	if !t.isVerified() {
		kinds = slices.Concat(kinds, w.unread)
	}
	var needs []ListNeed
	mayImport, isLive := false, t.currentState() == Live
	for _, k := range kinds {
		if s := t.cache.ListState(k); !s.Direct && !s.Fetching {
			needs = append(needs, ListNeed{
				KindVersion: KindVersion{k.Name, k.Definition},
				Read:        s.Interest == cache.TenantInterest, Renewal: s.Current,
			})
			if !s.Current && (isLive || s.Failures > 0) { // a new tenant has just tried that
				mayImport = true
			}
		}
	}
	if len(needs) == 0 {
		return ownTurn
	}
	wasSubscribing := isLive && !t.conn.isProven() && t.conn.isReconnecting(l.now())
	if o, answered := l.askLeaders(ctx, t, needs); answered {
		return o
	}
	if wasSubscribing && len(l.leaders(t)) > 0 {
		// The leader is probably just as busy, and an import may have failed for lack of a fence.
		// Until the proof, a list from the origin would not be fresh either.
		waiting, cancel := context.WithTimeout(ctx, awaitTimeout)
		defer cancel()
		poll(waiting, t.conn.isProven)
		return leaderLoads
	}
	if mayImport {
		_ = l.importFromAny(ctx, t)
	}
	return ownTurn
}

// askLeaders waits for the first leader that answers, and imports the lists that it has.
func (l *loader) askLeaders(ctx context.Context, t *tenant,
	needs []ListNeed) (_ outcome, answered bool) {
	for _, leader := range l.leaders(t) {
		reply, err := l.lists.AwaitLists(ctx, leader, toActivities([]*tenant{t})[0], needs)
		if err != nil {
			l.log.Debug("an owner does not read for this node", "tenant", t.name, "node", leader.Name,
				"error", err)
			continue
		}
		if len(reply.Ready) > 0 {
			err = l.importReady(ctx, t, &leader, reply.Ready)
		}
		hadDoubt := errors.Is(err, ErrNotHeld) || errors.Is(err, errExporterInDoubt) // since its reply
		switch {
		case hadDoubt, err == nil && reply.Loading:
			return leaderLoads, true
		case err != nil:
			continue
		}
		return ownTurn, true
	}
	return ownTurn, false
}

// importReady imports the named lists. A tenant that is new or in doubt takes the entries outside
// of lists too, as in a move.
func (l *loader) importReady(ctx context.Context, t *tenant, from *Peer, names []string) error {
	all := l.kinds.Load()
	kinds := slices.DeleteFunc(slices.Clone(all.listed),
		func(k *cache.Kind) bool { return !slices.Contains(names, k.Name) })
	if t.mayWait(kinds) {
		waiting := l.background.Add(1)
		defer l.background.Add(-1)
		if waiting <= maxBackgroundImports {
			ctx = InBackground(ctx)
		}
	}
	if t.isVerified() {
		return l.importKinds(ctx, t, from, kinds)
	}
	return l.importFrom(ctx, t, from, slices.Concat(kinds, all.unlisted))
}

const (
	// awaitTimeout limits one call of AwaitLists. The caller asks again, and so notices a node that
	// has frozen.
	awaitTimeout = time.Second
	// maxRenewalSkew is how much earlier than the leader another owner may find a list due.
	maxRenewalSkew = 2 * time.Second
	// busPatience is how long other owners wait for a leader that reconnects or subscribes. It begins
	// again with each confirmed tenant, because a reconnect with many takes far longer.
	busPatience = 2 * time.Second
)

// AwaitLists reads the lists of a tenant for another owner. It activates the tenant, and returns
// when the lists are ready for [Node.Export], or after a second. The error is [ErrNotHeld] if this
// node is not the one to read them.
func (h *handoff) AwaitLists(ctx context.Context, tenant Activity,
	needs []ListNeed) (reply ListReply, err error) {
	h.ReceiveActivity([]Activity{tenant})
	t := h.tenants.lookup(tenant.Tenant)
	if t == nil || !t.mayLead(h.now()) || len(h.loader.leaders(t)) > 0 {
		return reply, ErrNotHeld
	}
	kinds := make(map[*cache.Kind]ListNeed)
	for _, need := range needs {
		if k := h.matchingKind(need.KindVersion); k != nil && isListed(k) {
			if kinds[k] = need; need.Read {
				t.cache.Want(k)
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, awaitTimeout)
	defer cancel()
	poll(ctx, func() (done bool) {
		h.loader.enqueue(t, false)
		reply, done = t.listsFor(kinds, h.now())
		return done
	})
	if !t.mayLead(h.now()) {
		return ListReply{}, ErrNotHeld
	}
	return reply, nil
}

// mayLead reports whether the bus follows the tenant, or probably will in a moment.
func (t *tenant) mayLead(now time.Duration) bool {
	isProven := t.conn.isProven() // first, because a doubt sets progressAt before it ends the proof
	if t.conn.isReplicated() || (!isProven && !t.conn.isReconnecting(now)) {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.state == Subscribing {
		return !t.denied && now-t.stateSince < busPatience
	}
	return t.state != Draining
}

// listsFor returns the state of the lists that another owner needs, and whether to tell it now.
// Lists that only other tenants have read do not hold back the others.
func (t *tenant) listsFor(kinds map[*cache.Kind]ListNeed,
	now time.Duration) (r ListReply, done bool) {
	state, proven := t.currentState(), t.conn.isProven()
	if !t.mayLead(now) {
		return r, true
	}
	if state == Subscribing || !proven {
		return ListReply{Loading: true}, false
	}
	onlySpare := true
	for k, need := range kinds {
		s, horizon := t.cache.ListState(k), now
		if need.Renewal {
			horizon += min(maxRenewalSkew, k.TTL/10)
		}
		switch {
		case s.Failures > 0 && s.RetryAt != 0: // the other owner may have better luck
		case s.DueAt <= horizon, s.Fetching, s.Err != nil && state != Live:
			r.Loading, onlySpare = true, onlySpare && isSpare(&s)
		case s.Current:
			r.Ready = append(r.Ready, k.Name)
		}
	}
	return r, !r.Loading || (onlySpare && len(r.Ready) > 0)
}
