package shard

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/wakeup"
	"github.com/tenantry/tenantry/shard/ring"
)

// testCluster is a cluster of running nodes in one bubble. They are named n1, n2, and so on.
// Tests decide which members each node sees.
type testCluster struct {
	*testing.T
	network *fakeNetwork
	rings   *ring.Shared
	nodes   []*clusterNode
}

type clusterNode struct {
	*fixture
	peer    Peer
	members *fakeMembers
}

func newPeer(i int) Peer {
	name := fmt.Sprint("n", i)
	return Peer{ID: name + "-1", Name: name, URL: "http://" + name, BusLive: true}
}

// smallRing is fast to build.
var smallRing = ring.Settings{Partitions: 271, VirtualNodes: 20, Load: 1.25, Replicas: 2}

// runCluster runs a test with a cluster whose nodes are all ready and see each other. At the
// end, it checks that the nodes hold nothing.
func runCluster(t *testing.T, size int, cfg Config, test func(c *testCluster),
	configure ...func(*cache.Config)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, smallRing)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for i := range size {
			c.add(newPeer(i+1), cfg, configure...)
		}
		c.setRing(c.nodes...)
		var stopped []<-chan struct{}
		for _, n := range c.nodes {
			stopped = append(stopped, n.start(ctx))
		}
		synctest.Wait()
		test(c)
		cancel()
		for i, n := range c.nodes {
			<-stopped[i]
			n.checkEmpty()
		}
	})
}

func newCluster(t *testing.T, settings ring.Settings) *testCluster {
	rings, err := ring.NewShared(settings)
	if err != nil {
		t.Fatal(err)
	}
	return &testCluster{T: t, rings: rings, network: &fakeNetwork{
		start: time.Now(), nodes: map[string]*Node{}, delays: map[string]time.Duration{},
		breaksExports: map[string]bool{}, suspected: map[string]bool{},
	}}
}

func (c *testCluster) add(p Peer, cfg Config, configure ...func(*cache.Config)) *clusterNode {
	n := &clusterNode{fixture: newFixture(c.T, cfg, configure...), peer: p, members: newFakeMembers()}
	n.node.JoinCluster(Cluster{
		Self: p.Name, Members: n.members, Rings: c.rings, Peers: fakeClient{c.network, p.Name},
	})
	n.node.advance(phaseWarming)
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	c.network.nodes[p.ID] = n.node
	c.nodes = append(c.nodes, n)
	return n
}

// start runs a node until ctx ends, and then closes stopped.
func (n *clusterNode) start(ctx context.Context) (stopped <-chan struct{}) {
	done := make(chan struct{})
	fakesCtx, stopFakes := context.WithCancel(context.WithoutCancel(ctx))
	var fakes sync.WaitGroup
	fakes.Go(func() { n.bus.run(fakesCtx) })
	fakes.Go(func() { _ = n.node.cache.Run(fakesCtx) })
	go func() {
		defer close(done)
		_ = n.node.Run(ctx)
		stopFakes()
		fakes.Wait()
	}()
	return done
}

// loseBus raises a doubt and sends no more proofs.
func (n *clusterNode) loseBus() {
	n.bus.setSilent(true)
	n.bus.call(func() { n.node.Doubt(0, "connection") })
}

// countCold returns how many of the tenants are not active on the node.
func (n *clusterNode) countCold(tenants []string) (cold int) {
	for _, tenant := range tenants {
		if n.node.State(tenant) == Cold {
			cold++
		}
	}
	return cold
}

// seeRing shows the node these members, all ready.
func (n *clusterNode) seeRing(members ...*clusterNode) { n.members.setReady(peersOf(members)...) }

// setRing shows every node these members, all ready.
func (c *testCluster) setRing(members ...*clusterNode) {
	for _, n := range c.nodes {
		n.seeRing(members...)
	}
}

// setNotReady shows every node all members. The given ones are not ready: they join or
// leave.
func (c *testCluster) setNotReady(notReady ...*clusterNode) {
	var alive []Peer
	for _, n := range c.nodes {
		p := n.peer
		p.Ready = !slices.Contains(notReady, n)
		alive = append(alive, p)
	}
	for _, n := range c.nodes {
		n.members.set(alive...)
	}
}

func peersOf(nodes []*clusterNode) []Peer {
	peers := make([]Peer, len(nodes))
	for i, n := range nodes {
		peers[i] = n.peer
	}
	return peers
}

func (c *testCluster) byName(name string) *clusterNode {
	i := slices.IndexFunc(c.nodes, func(n *clusterNode) bool { return n.peer.Name == name })
	return c.nodes[i]
}

// owners returns the names of a tenant's owners in a ring of members, the primary first.
func (c *testCluster) owners(tenant string, members ...*clusterNode) []string {
	r, err := c.rings.Ring(c.Context(), ringMembers(peersOf(members)))
	if err != nil {
		c.Fatal(err)
	}
	return r.Names(r.Lookup(tenant))
}

// owns reports whether a node is an owner of a tenant in a ring of members.
func (c *testCluster) owns(n *clusterNode, tenant string, members ...*clusterNode) bool {
	return slices.Contains(c.owners(tenant, members...), n.peer.Name)
}

// findTenant returns the name of a tenant that matches.
func (c *testCluster) findTenant(description string, match func(name string) bool) string {
	c.Helper()
	for _, name := range tenantNames(100_000) {
		if match(name) {
			return name
		}
	}
	c.Fatalf("no tenant %s", description)
	return ""
}

// sharedTenant returns a tenant of n1, its primary, and n2.
func (c *testCluster) sharedTenant() (tenant string, first, second *clusterNode) {
	c.Helper()
	tenant = c.findTenant("of n1 and n2", func(name string) bool {
		return slices.Equal(c.owners(name, c.nodes...), []string{"n1", "n2"})
	})
	return tenant, c.nodes[0], c.nodes[1]
}

// holders returns the names of the nodes on which a tenant is active.
func (c *testCluster) holders(tenant string) (names []string) {
	for _, n := range c.nodes {
		if n.node.State(tenant) != Cold {
			names = append(names, n.peer.Name)
		}
	}
	return names
}

// checkHeldByOwners checks that the tenants are active on their owners and on no other node.
func (c *testCluster) checkHeldByOwners(tenants []string, members ...*clusterNode) {
	c.Helper()
	for _, tenant := range tenants {
		if diff := cmp.Diff(sorted(c.owners(tenant, members...)), c.holders(tenant)); diff != "" {
			c.Errorf("%s is active on the wrong nodes (-owners +holders):\n%s", tenant, diff)
		}
	}
	for _, n := range c.nodes {
		n.checkFollowed()
	}
}

// liveOnOwners reports whether the tenants are live on all their owners.
func (c *testCluster) liveOnOwners(tenants []string, members ...*clusterNode) bool {
	return !slices.ContainsFunc(tenants, func(tenant string) bool {
		return slices.ContainsFunc(c.owners(tenant, members...),
			func(owner string) bool { return c.byName(owner).node.State(tenant) != Live })
	})
}

// checkLiveSomewhere checks that each tenant is live on at least one node.
func (c *testCluster) checkLiveSomewhere(tenants []string) {
	c.Helper()
	for _, tenant := range tenants {
		isLive := func(n *clusterNode) bool { return n.node.State(tenant) == Live }
		if !slices.ContainsFunc(c.nodes, isLive) {
			c.Fatalf("%s is not live on any node", tenant)
		}
	}
}

// load makes the tenants live on all their owners. Then each primary reads one user that no
// other node has read.
func (c *testCluster) load(tenants []string, members ...*clusterNode) {
	c.Helper()
	for _, tenant := range tenants {
		c.byName(c.owners(tenant, members...)[0]).read(tenant, "cost", "a")
	}
	c.waitFor(10*time.Second, "all owners are live",
		func() bool { return c.liveOnOwners(tenants, members...) })
	for _, tenant := range tenants {
		primary := c.owners(tenant, members...)[0]
		c.byName(primary).read(tenant, "user", "only-"+primary)
	}
}

// checkMoved checks that the new primary of each tenant answers from memory, also for the
// user that only the old primary had read.
func (c *testCluster) checkMoved(tenants []string, from, to []*clusterNode) {
	c.Helper()
	for _, tenant := range tenants {
		primary := c.byName(c.owners(tenant, to...)[0])
		primary.want(tenant, "cost", "a", "1 fresh memory")
		primary.want(tenant, "role", "none", "absent fresh memory")
		primary.want(tenant, "user", "only-"+c.owners(tenant, from...)[0], "1 fresh memory")
	}
}

// startJoin makes the last node join, and loads n tenants on the others.
func (c *testCluster) startJoin(n int) (old []*clusterNode, joining *clusterNode,
	tenants []string) {
	c.Helper()
	last := len(c.nodes) - 1
	old, joining, tenants = c.nodes[:last], c.nodes[last], tenantNames(n)
	c.setNotReady(joining)
	c.wait(time.Second)
	c.load(tenants, old...)
	return old, joining, tenants
}

// startLeave makes a node leave.
func (c *testCluster) startLeave(n *clusterNode) {
	n.node.Drain()
	c.setNotReady(n)
}

// originReads returns the reads of all nodes: single items since the start, and lists since
// the last call.
func (c *testCluster) originReads() (items, lists int) {
	for _, n := range c.nodes {
		items += n.origin.countItems()
		lists += len(n.origin.takeLists())
	}
	return items, lists
}

// checkNoOriginReads checks that no node has read the origin since items were counted.
func (c *testCluster) checkNoOriginReads(items int) {
	c.Helper()
	if now, lists := c.originReads(); now != items || lists > 0 {
		c.Errorf("the nodes read %d items and %d lists from the origin", now-items, lists)
	}
}

func (c *testCluster) wait(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
	for _, n := range c.nodes {
		checkCensus(c.T, n.node)
	}
}

// waitFor waits until the condition is true, and returns how long that took.
func (c *testCluster) waitFor(limit time.Duration, condition string, ok func() bool) time.Duration {
	c.Helper()
	start := time.Now()
	for !ok() {
		if time.Since(start) > limit {
			c.Fatalf("not within %v: %s", limit, condition)
		}
		c.wait(max(10*time.Millisecond, time.Since(start)/20)) // each wait scans all tenants
	}
	return time.Since(start)
}

func sorted(names []string) []string { return slices.Sorted(slices.Values(names)) }

func tenantNames(n int) []string {
	names := make([]string, n)
	for i := range names {
		names[i] = fmt.Sprint("t", i)
	}
	return names
}

// fakeMembers are the members that one node sees.
type fakeMembers struct {
	changed chan struct{}

	mu    sync.Mutex
	alive []Peer
}

func newFakeMembers() *fakeMembers {
	m := &fakeMembers{changed: make(chan struct{}, 1)}
	wakeup.Poke(m.changed) // as the cluster does at the start
	return m
}

func (m *fakeMembers) Alive() []Peer {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.alive)
}

func (m *fakeMembers) Changed() <-chan struct{} { return m.changed }

func (m *fakeMembers) set(alive ...Peer) {
	m.mu.Lock()
	m.alive = slices.Clone(alive)
	m.mu.Unlock()
	wakeup.Poke(m.changed)
}

// setReady sets members that are all ready.
func (m *fakeMembers) setReady(peers ...Peer) {
	peers = slices.Clone(peers)
	for i := range peers {
		peers[i].Ready = true
	}
	m.set(peers...)
}

// announcement is one call of Activity.
type announcement struct {
	from, to string
	tenants  []Activity
}

// fakeNetwork carries the calls between the nodes of a test. It identifies them by ID.
type fakeNetwork struct {
	start time.Time

	mu            sync.Mutex
	nodes         map[string]*Node
	delays        map[string]time.Duration // of calls to a node; < 0: no call arrives
	breaksExports map[string]bool          // the node's exports fail at the end
	suspected     map[string]bool          // an export from the node has not arrived
	announcements []announcement
	exports       []string // the tenant of each export
}

var errUnreachable = errors.New("unreachable")

// find returns the node that a call reaches, after the delay.
func (w *fakeNetwork) find(ctx context.Context, to Peer) (*Node, error) {
	w.mu.Lock()
	node, delay := w.nodes[to.ID], w.delays[to.ID]
	w.mu.Unlock()
	switch {
	case node == nil:
		return nil, errUnreachable
	case delay < 0:
		<-ctx.Done()
		return nil, ctx.Err()
	case delay == 0:
		return node, ctx.Err()
	}
	select {
	case <-time.After(delay):
		return node, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// setDelay delays the calls to a node. With a negative delay, no call arrives.
func (w *fakeNetwork) setDelay(id string, delay time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.delays[id] = delay
	delete(w.suspected, id)
}

// disconnect makes calls to a node fail at once, until the returned function is called.
func (w *fakeNetwork) disconnect(id string) (reconnect func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	node := w.nodes[id]
	delete(w.nodes, id)
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.nodes[id] = node
	}
}

func (w *fakeNetwork) setBreaksExports(breaks bool, nodes ...*clusterNode) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, n := range nodes {
		w.breaksExports[n.peer.ID] = breaks
	}
}

// takeAnnouncements returns the announcements since the last call, including failed ones.
func (w *fakeNetwork) takeAnnouncements() []announcement { return takeAll(w, &w.announcements) }

// takeExports returns the exported tenants since the last call, one for each export.
func (w *fakeNetwork) takeExports() []string { return takeAll(w, &w.exports) }

func takeAll[T any](w *fakeNetwork, list *[]T) []T {
	w.mu.Lock()
	defer w.mu.Unlock()
	all := *list
	*list = nil
	return all
}

// fakeClient is the client of one node.
type fakeClient struct {
	*fakeNetwork
	name string
}

func (c fakeClient) Activity(ctx context.Context, to Peer, tenants []Activity) error {
	c.mu.Lock()
	c.announcements = append(c.announcements, announcement{c.name, to.Name, tenants})
	c.mu.Unlock()
	node, err := c.find(ctx, to)
	if err == nil {
		node.ReceiveActivity(tenants)
	}
	return err
}

func (c fakeClient) States(ctx context.Context, to Peer, tenants []Activity) ([]State, error) {
	node, err := c.find(ctx, to)
	if err != nil {
		return nil, err
	}
	return node.TakeOver(c.name, tenants), nil
}

func (c fakeClient) Tenants(ctx context.Context, of Peer, page func([]Activity)) error {
	node, err := c.find(ctx, of)
	if err != nil {
		return err
	}
	return node.ActiveTenants(func(tenants []Activity) error { page(tenants); return nil })
}

func (c fakeClient) Export(ctx context.Context, from Peer, req ExportRequest, kinds []*cache.Kind,
	keep func(*cache.Kind, []cache.ExportedEntry) error) (cache.ExportResult, error) {
	callCtx, cancel := context.WithTimeout(ctx, c.exportTimeout(from.ID))
	defer cancel()
	node, err := c.find(callCtx, from)
	if err != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.suspected[from.ID] = true
		return cache.ExportResult{}, err
	}
	c.mu.Lock()
	c.exports = append(c.exports, req.Tenant)
	breaks := c.breaksExports[from.ID]
	c.mu.Unlock()
	wanted := make([]KindVersion, len(kinds))
	for i, k := range kinds {
		wanted[i] = KindVersion{k.Name, k.Definition}
	}
	end, err := node.Export(ctx, req, wanted, 1000, exportWriter{kinds, keep})
	if breaks && err == nil {
		err = errUnreachable
	}
	// Both nodes have their own kinds. Return those of the receiver.
	for i, complete := range end.Complete {
		end.Complete[i].Kind = kindByName(kinds, complete.Kind.Name)
	}
	for i, list := range end.Lists {
		end.Lists[i].Kind = kindByName(kinds, list.Kind.Name)
	}
	for i, k := range end.Kinds {
		end.Kinds[i] = kindByName(kinds, k.Name)
	}
	return end, err
}

func (c fakeClient) AwaitLists(ctx context.Context, at Peer, tenant Activity,
	needs []ListNeed) (ListReply, error) {
	callCtx, cancel := context.WithTimeout(ctx, c.exportTimeout(at.ID))
	defer cancel()
	node, err := c.find(callCtx, at)
	if err != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.suspected[at.ID] = true
		return ListReply{}, err
	}
	return node.AwaitLists(ctx, tenant, needs)
}

func (c fakeClient) PeekLeader(ctx context.Context, at Peer, tenant string, d KindVersion,
	key string) (a cache.Answer, ok bool) {
	node, err := c.find(ctx, at)
	if err != nil {
		return a, false
	}
	return node.Peek(tenant, d, key)
}

// exportTimeout returns how long a client waits for a silent node. After the first timeout,
// it does not wait.
func (w *fakeNetwork) exportTimeout(id string) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.suspected[id] {
		return 0
	}
	return 2 * time.Second
}

// exportWriter passes the pages of an export to keep.
type exportWriter struct {
	kinds []*cache.Kind
	keep  func(*cache.Kind, []cache.ExportedEntry) error
}

func (w exportWriter) Begin(_ []*cache.Kind, proven bool) error {
	if !proven {
		return ErrFenceTooWeak
	}
	return nil
}

func (w exportWriter) Page(k *cache.Kind, entries []cache.ExportedEntry) error {
	return w.keep(kindByName(w.kinds, k.Name), entries)
}

func kindByName(kinds []*cache.Kind, name string) *cache.Kind {
	return kinds[slices.IndexFunc(kinds, func(k *cache.Kind) bool { return k.Name == name })]
}
