package cache

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cache/internal/due"
)

// simNode is a node in a random history. It reads items, receives their events, and has faults.
type simNode struct {
	*fixture
	r        *rapid.T
	items    []*item
	other    *Kind         // critical; its documents have no versions
	last     int           // the value of the last commit; each commit has a new one
	peer     *simNode      // another node with the same tenant, or nil
	lag      time.Duration // of the origin behind the commits
	distant  *simOrigin
	jammer   *jammer
	neighbor *Tenant // another tenant of the node

	mu        *sync.Mutex // shared with the peer
	inbox     []message   // in the order of arrival
	connected bool
	stalls    int  // no message is handled while this is above 0
	unrelayed bool // the relayed kind has a commit that the node has not handled
	running   sync.WaitGroup
	broken    []string // violations of the promise

	reads atomic.Uint64           // each third one is a decision
	kinds atomic.Pointer[[]*Kind] // in use now; nil before the first change
}

// message is an event on its way to a node, or a fence.
type message struct {
	due    time.Time
	item   *item
	change Change
	fence  chan struct{} // closed instead of applying a change
}

func (m *message) handle(n *simNode) {
	if m.fence != nil {
		close(m.fence)
		return
	}
	h := m.item
	h.eventAt = time.Now()
	value := strings.TrimRight(string(m.change.Value), "'")
	if value != h.commits[len(h.commits)-1].value {
		h.cameLate[value] = true
	}
	if m.change.Effect != Invalidate {
		h.carried[value] = true
	}
	if m.change.Kind.Relayed && m.change.Version == h.commits[len(h.commits)-1].version {
		n.unrelayed = false
	}
	n.tenant.Apply(m.change)
}

func newSimNode(t *testing.T, r *rapid.T, configure ...func(*Config)) *simNode {
	n := &simNode{r: r, connected: true, mu: new(sync.Mutex)}
	n.other = &Kind{
		ID: 2, Name: "other", Class: Critical, Listed: rapid.Bool().Draw(r, "other is listed"),
		TTL: 20 * time.Second, NegativeTTL: 5 * time.Second, MaxStale: time.Minute,
		ConfirmAfter: 200 * time.Millisecond, Relayed: rapid.Bool().Draw(r, "other is relayed"),
	}
	n.fixture = newFixture(t, func(c *Config) {
		c.Kinds = append(c.Kinds, n.other)
		tenantBudget(6 << 10)(c)
		c.MaxOutage = rapid.SampledFrom([]time.Duration{0, time.Minute}).Draw(r, "max outage")
		c.SoftTimeout = rapid.SampledFrom([]time.Duration{
			0, 50 * time.Millisecond, 200 * time.Millisecond,
		}).Draw(r, "soft timeout")
		seed := rapid.Uint64().Draw(r, "seed")
		n.distant = &simOrigin{
			fakeOrigin: serviceOf(c).(*fakeOrigin), rnd: rand.New(rand.NewPCG(seed, 0)),
		}
		c.Origin = guard(n.distant)
		c.MaxLag = rapid.SampledFrom([]time.Duration{testMaxLag, testMaxLag, 0}).Draw(r, "max lag")
		for _, change := range configure {
			change(c)
		}
		// The slowest reads take 4 s. They time out, or arrive after the bound.
		withTimeout(rapid.SampledFrom([]time.Duration{
			requestTimeout, 5 * time.Second,
		}).Draw(r, "timeout"))(c)
		n.jammer = new(jammer)
		n.jammer.wrap(c)
		own := c.TenantBytes("acme")
		c.TenantBytes = func(tenant string) int64 {
			if tenant == neighborName {
				return defaultTenantBytes
			}
			return own
		}
	})
	if rapid.Bool().Draw(r, "adaptive TTL") {
		n.cache.SetAdaptiveTTL(AdaptiveTTL{Min: 0.25, Max: maxTTLFactor})
	}
	n.cost.TTL, n.user.TTL = time.Minute, 30*time.Second
	n.cost.Listed = rapid.Bool().Draw(r, "cost is listed")
	n.cost.CheckEvents = rapid.Bool().Draw(r, "cost grants access")
	n.user.Debited = rapid.Bool().Draw(r, "user is a balance")
	areInputs := rapid.Bool().Draw(r, "decisions read the kinds")
	n.cost.IsInput, n.user.IsInput, n.other.IsInput = areInputs, areInputs, areInputs
	for i, k := range []*Kind{n.cost, n.cost, n.user, n.other} {
		n.items = append(n.items, &item{
			kind: k, key: fmt.Sprint("k", i), cameLate: map[string]bool{}, carried: map[string]bool{},
			commits: []commit{{at: time.Now(), acked: time.Now(), version: 1_000_000}},
		})
	}
	return n
}

// addPeer adds another node with its own cache, connection, and faults.
func (n *simNode) addPeer(t *testing.T) {
	p := &simNode{r: n.r, connected: true, mu: n.mu, items: n.items, other: n.other}
	p.fixture = newFixture(t, func(c *Config) { *c = n.cache.cfg })
	p.origin, p.cost, p.user = n.origin, n.cost, n.user
	p.cache.SetAdaptiveTTL(*n.cache.adaptiveTTL.Load())
	p.distant = n.distant
	p.jammer = n.jammer
	p.cache.Follow(simLeader{n.tenant})
	n.peer = p
}

// nodes returns the node and its peer, if there is one.
func (n *simNode) nodes() []*simNode {
	if n.peer == nil {
		return []*simNode{n}
	}
	return []*simNode{n, n.peer}
}

func (n *simNode) either() *simNode {
	if rapid.Bool().Draw(n.r, "peer") {
		return n.peer
	}
	return n
}

func (n *simNode) otherThan(o *simNode) *simNode {
	if o == n {
		return n.peer
	}
	return n
}

// run starts the nodes and performs random actions. At the end it checks that all entries settle.
func (n *simNode) run(actions []func()) {
	ctx, cancel := context.WithCancel(context.Background())
	reading, stopReading := context.WithCancel(ctx)
	var running sync.WaitGroup
	for _, node := range n.nodes() {
		node.startIn(ctx, reading, &running)
	}
	n.startBusyItem(reading, &running)
	defer func() {
		stopReading()
		cancel()
		running.Wait()
		for _, node := range n.nodes() {
			node.running.Wait()
		}
	}()
	for range rapid.IntRange(1, 100).Draw(n.r, "steps") {
		actions[rapid.IntRange(0, len(actions)-1).Draw(n.r, "action")]()
	}
	stopReading()
	n.distant.endTimeouts()
	for _, node := range n.nodes() {
		node.settle()
	}
	n.neglectBalance()
}

// startIn starts a node and, in some histories, a client that reads until the context reading ends.
func (n *simNode) startIn(ctx, reading context.Context, running *sync.WaitGroup) {
	running.Go(func() { _ = n.cache.Run(ctx) })
	n.neighbor = n.cache.NewTenant(neighborName, n.bus)
	n.neighbor.BeginGeneration()
	running.Go(func() { n.receive(ctx) })
	running.Go(func() { n.loadLists(ctx) })
	running.Go(func() { n.relay(ctx) })
	pause := rapid.SampledFrom([]time.Duration{
		0, 20 * time.Millisecond, 300 * time.Millisecond,
	}).Draw(n.r, "pause between reads")
	if pause > 0 {
		running.Go(func() {
			for ; reading.Err() == nil; time.Sleep(pause) {
				n.readAll()
			}
		})
	}
	n.tenant.BeginGeneration()
}

// settle waits until all faults are over. All entries but unused balances must then be confirmed.
func (n *simNode) settle() {
	time.Sleep(time.Minute) // longer than any fault
	n.readAll()
	n.invalidateRestored()
	time.Sleep(time.Minute)
	n.check()
	n.tenant.mu.Lock()
	defer n.tenant.mu.Unlock()
	for _, h := range n.items {
		s := n.tenant.stores.get(n.inUse(h.kind))
		if s == nil {
			continue
		}
		e := s.table.Get(h.key)
		if e.AwaitsCheck() && e.Next != due.Expiry && !s.isUnused(e) {
			n.r.Fatalf("%s %s is not confirmed", h.kind.Name, h.key)
		}
	}
	if flights := len(n.tenant.flights); flights > 0 {
		n.r.Fatalf("%d flights are left", flights)
	}
}

// invalidateRestored does what the runbook asks for. A restored origin can look like a replica that
// stands still, and that dispute lasts until the TTL.
func (n *simNode) invalidateRestored() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, h := range n.items {
		if h.restored > 0 {
			n.tenant.Discard(n.inUse(h.kind), h.key)
		}
	}
}

func (n *simNode) check() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.broken) > 0 {
		n.r.Fatalf("the promise is broken:\n%s", strings.Join(n.broken, "\n"))
	}
}

func (n *simNode) wait() {
	time.Sleep(rapid.SampledFrom([]time.Duration{
		time.Millisecond, 30 * time.Millisecond, 150 * time.Millisecond, 250 * time.Millisecond,
		time.Second, 3500 * time.Millisecond, 5 * time.Second, 20 * time.Second,
	}).Draw(n.r, "wait"))
	n.readAll()
	n.check()
}

// inUse returns the current kind in place of one of the first kinds.
func (n *simNode) inUse(first *Kind) *Kind {
	if kinds := n.kinds.Load(); kinds != nil {
		return (*kinds)[first.ID]
	}
	return first
}

// changeKind changes a kind, or none, while the node is disconnected.
func (n *simNode) changeKind() {
	changed := rapid.IntRange(0, len(n.cache.cfg.Kinds)).Draw(n.r, "changed kind")
	n.mu.Lock()
	if n.connected {
		n.connected, n.inbox = false, nil
		n.bus.Doubt()
	}
	var next []*Kind
	for i, first := range n.cache.cfg.Kinds {
		k := *n.inUse(first)
		if i == changed {
			k.Definition++
		}
		next = append(next, &k)
	}
	next = n.cache.ReplaceKinds(next)
	n.kinds.Store(&next)
	n.mu.Unlock()
	n.reconnectLater()
}

// read starts a read and checks its answer against the promise.
func (n *simNode) read(h *item, o ReadOptions) {
	asked, k := time.Now(), n.inUse(h.kind)
	n.running.Go(func() {
		a, err := n.tenant.Read(context.Background(), k, h.key, o)
		n.mu.Lock()
		defer n.mu.Unlock()
		for _, side := range []*Side{{Value: a.Value, Parsed: a.Parsed}, a.Origin, a.Earlier} {
			if side != nil && side.Parsed != "" && side.Parsed != string(side.Value) { // see cachetest
				n.broken = append(n.broken, fmt.Sprintf("%s has the parsed form %s", side.Value, side.Parsed))
			}
		}
		if err == nil && o.Decision && a.State == Provisional {
			n.checkDecision(h, &a, asked)
		}
		if err != nil || a.State != Fresh {
			return
		}
		if reason, broken := h.violationFor(k, a.Value, asked); broken {
			n.broken = append(n.broken, fmt.Sprintf("read %s %s: %s (source %d, age %v)",
				h.kind.Name, h.key, reason, a.Source, a.Age))
		}
	})
}

func (n *simNode) randomItem() *item { return rapid.SampledFrom(n.items).Draw(n.r, "item") }

func (n *simNode) readOne() {
	h := n.randomItem()
	ages := []time.Duration{-1, 0, 100 * time.Millisecond, 20 * time.Second}
	age := rapid.SampledFrom(ages).Draw(n.r, "max age")
	n.read(h, ReadOptions{MaxAge: age, HasMaxAge: age >= 0})
}

func (n *simNode) readAll() {
	for _, h := range n.items {
		n.read(h, []ReadOptions{{}, onBothSides, {}}[n.reads.Add(1)%3])
	}
}

func (n *simNode) peekAll() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, h := range n.items {
		k := n.inUse(h.kind)
		a, ok := n.tenant.Peek(k, h.key)
		if ok && a.State == Provisional && !h.carried[strings.TrimRight(string(a.Value), "'")] {
			n.broken = append(n.broken, fmt.Sprintf("peek %s %s: no event carried the provisional %q",
				h.kind.Name, h.key, a.Value))
		}
		if !ok || a.State != Fresh {
			continue
		}
		if reason, broken := h.violationFor(k, a.Value, time.Now()); broken {
			n.broken = append(n.broken, fmt.Sprintf("peek %s %s: %s", h.kind.Name, h.key, reason))
		}
	}
}

func (n *simNode) loadList() {
	k := rapid.SampledFrom([]*Kind{n.cost, n.other}).Draw(n.r, "kind")
	k = n.inUse(k)
	n.running.Go(func() { _ = n.tenant.readList(context.Background(), k) })
}

// commit changes an item at the origin and publishes the event.
func (n *simNode) commit() { n.commitTo(n.randomItem()) }

// commitDuringReads changes an item while origin reads of it are in flight.
func (n *simNode) commitDuringReads() {
	h := n.randomItem()
	for range rapid.IntRange(1, 3).Draw(n.r, "reads") {
		n.read(h, ReadOptions{HasMaxAge: true})
		time.Sleep(rapid.SampledFrom(latencies).Draw(n.r, "pause"))
	}
	n.commitTo(h)
}

// commitDuringHandoffs changes an item while both nodes read it or import it from each other.
func (n *simNode) commitDuringHandoffs() {
	h := n.randomItem()
	for range rapid.IntRange(1, 3).Draw(n.r, "reads") {
		node := n.either()
		if rapid.Bool().Draw(n.r, "import") {
			node.importFrom(n.otherThan(node))
		} else {
			node.read(h, ReadOptions{HasMaxAge: true})
		}
		time.Sleep(rapid.SampledFrom(latencies).Draw(n.r, "pause"))
	}
	n.commitTo(h)
}

// commitTo changes an item. Its event is published at once, late, several times, or never.
func (n *simNode) commitTo(h *item) {
	n.last++
	amount := n.last * rapid.SampledFrom([]int{1, -1}).Draw(n.r, "widens")
	c := commit{at: time.Now(), value: fmt.Sprint(10_000 + amount)}
	if rapid.IntRange(0, 5).Draw(n.r, "delete") == 0 {
		c.value = ""
	}
	n.mu.Lock()
	i := len(h.commits)
	c.version = h.commits[i-1].version + 1 - h.setback
	h.setback = 0
	if h.kind.Relayed { // the bound counts from the commit
		c.acked = c.at
		for _, node := range n.nodes() {
			node.unrelayed = true
		}
	}
	h.commits = append(h.commits, c)
	n.mu.Unlock()
	n.replicate(h, &c)
	change := n.newChange(h, &c)
	delays := []time.Duration{
		0, 0, 0, 5 * time.Millisecond, 300 * time.Millisecond, 7 * time.Second, 40 * time.Second,
	}
	for range rapid.SampledFrom([]int{1, 1, 1, 1, 0, 2, 3}).Draw(n.r, "times published") {
		delay := rapid.SampledFrom(delays).Draw(n.r, "publish delay")
		var latencies []time.Duration
		for range n.nodes() {
			latencies = append(latencies, rapid.SampledFrom([]time.Duration{
				0, time.Millisecond, 90 * time.Millisecond,
			}).Draw(n.r, "bus latency"))
		}
		n.running.Go(func() {
			time.Sleep(delay)
			n.publish(h, i, change, latencies)
		})
	}
}

// putDocument writes a commit to the origin.
func (n *simNode) putDocument(h *item, c *commit) {
	if c.value == "" {
		n.origin.delete(h.kind.Name, h.key)
		return
	}
	d := doc(c.value, c.version)
	d.Versioned = h.kind != n.other
	n.origin.put(h.kind.Name, h.key, d)
}

// newChange returns a random event that fits a commit.
func (n *simNode) newChange(h *item, c *commit) Change {
	change := Change{Kind: h.kind, Key: h.key, Value: []byte(c.value), Effect: Set}
	if h.kind.Relayed { // a round has only keys; the number tells the test which commit it is
		return Change{Kind: h.kind, Key: h.key, Effect: Invalidate, Reread: true, Version: c.version}
	}
	if c.version > 0 && rapid.IntRange(0, 3).Draw(n.r, "versioned") > 0 {
		change.Version, change.Versioned = c.version, true
	}
	switch invalidate := rapid.IntRange(0, 2).Draw(n.r, "invalidate") == 0; {
	case c.value == "" && rapid.Bool().Draw(n.r, "remove"):
		change.Effect = Remove
	case c.value == "" || invalidate:
		change.Effect = Invalidate
	}
	return change
}

// publish sends the event of a commit to all connected nodes, and records when it is acknowledged.
func (n *simNode) publish(h *item, commit int, c Change, latencies []time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if commit < h.restored {
		return // the restore has emptied the outbox
	}
	if h.commits[commit].acked.IsZero() {
		h.commits[commit].acked = time.Now()
	}
	for i, node := range n.nodes() {
		if node.connected {
			due, change := time.Now().Add(latencies[i]), c
			change.Kind = node.inUse(c.Kind)
			change.Value = valueFor(change.Kind, c.Value)
			node.inbox = append(node.inbox, message{item: h, due: due, change: change})
		}
	}
}

// receive handles the messages of the bus in order until ctx ends. It handles one message every 20
// ms, so that reads come in between. When the inbox is empty, it proves the messages that were sent
// before the last check.
func (n *simNode) receive(ctx context.Context) {
	for sent := time.Now(); ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		n.mu.Lock()
		if n.stalls > 0 || !n.connected {
			n.mu.Unlock()
			sent = time.Now()
			continue
		}
		if len(n.inbox) > 0 && !n.inbox[0].due.After(time.Now()) {
			n.inbox[0].handle(n)
			n.inbox = n.inbox[1:]
		}
		if len(n.inbox) == 0 && time.Since(sent) >= 500*time.Millisecond {
			n.bus.Prove(sent)
			sent = time.Now()
		}
		n.mu.Unlock()
	}
}

// later ends a fault after a random time.
func (n *simNode) later(end func()) {
	d := rapid.SampledFrom([]time.Duration{
		0, 10 * time.Millisecond, 500 * time.Millisecond, 6 * time.Second, 15 * time.Second,
	}).Draw(n.r, "duration")
	n.running.Go(func() {
		time.Sleep(d)
		n.mu.Lock()
		defer n.mu.Unlock()
		end()
	})
}

// disconnect drops the connection and most messages in the inbox. The doubt follows at once. After
// a while the tenant is subscribed again.
func (n *simNode) disconnect() {
	handled := rapid.IntRange(0, 3).Draw(n.r, "handled messages")
	n.mu.Lock()
	if n.connected {
		for _, m := range n.inbox[:min(handled, len(n.inbox))] {
			m.handle(n)
		}
		n.connected, n.inbox = false, nil
		n.bus.Doubt()
	}
	n.mu.Unlock()
	n.reconnectLater()
}

func (n *simNode) reconnectLater() {
	n.later(func() {
		if !n.connected {
			n.connected = true
			n.tenant.BeginGeneration()
		}
	})
}

// overflowQueue drops one message and raises a doubt, while earlier messages are still waiting.
func (n *simNode) overflowQueue() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.inbox) > 0 {
		at := rapid.IntRange(0, len(n.inbox)-1).Draw(n.r, "dropped message")
		n.inbox = slices.Delete(n.inbox, at, at+1)
		n.tenant.Doubt()
	}
}

// stall stops the handling of messages for a while.
func (n *simNode) stall() {
	n.mu.Lock()
	n.stalls++
	n.mu.Unlock()
	n.later(func() { n.stalls-- })
}

// stopOrigin makes the origin fail for a while.
func (n *simNode) stopOrigin() {
	n.origin.fail(errOutage)
	n.later(func() { n.origin.fail(nil) })
}
