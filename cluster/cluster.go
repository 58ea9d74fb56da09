package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/tenantry/tenantry/cache/wakeup"
)

// Cluster is one node's membership in a cluster. Create it with [New] and run it once.
type Cluster struct {
	cfg         Config
	metrics     *metrics
	members     *memberTable
	schedule    *joinSchedule
	seeds       *seedWatch
	name        *nameClaim
	strangers   *strangers
	rejectLog   *rejectLog
	gossipLog   *gossipLog
	metaChanged chan struct{} // signals that this node's metadata must be sent
	formed      chan struct{}
	ran         atomic.Bool
	announced   atomic.Value           // string: this node's metadata as memberlist holds it
	closedPort  atomic.Pointer[string] // a text of Troubles, or nil

	keyring memberlist.Keyring // empty: no encryption

	mu        sync.Mutex // also held to change the keyring
	transport *transport // nil until Listen
}

// New returns a node that has not joined a cluster yet. It does no I/O and starts nothing. The
// error lists all mistakes in cfg.
func New(cfg Config) (*Cluster, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("cluster: %w", err)
	}
	self := Member{Name: cfg.Name, Meta: cfg.meta(), Since: time.Now(), Self: true}
	self.ID = newID()
	members := newMemberTable(&self)
	m, err := newMetrics(cfg.Registerer, members.list)
	if err != nil {
		return nil, fmt.Errorf("cluster: %w", err)
	}
	rejects := newRejectLog(m, cfg.Logger)
	c := &Cluster{
		cfg: cfg, metrics: m, members: members, schedule: newJoinSchedule(), name: new(nameClaim),
		rejectLog: rejects, gossipLog: newGossipLog(cfg.Logger, members.suspect, rejects.add),
		metaChanged: make(chan struct{}, 1), formed: make(chan struct{}),
		strangers: &strangers{byMark: make(map[mark]*stranger)},
		seeds:     &seedWatch{join: cfg.Join, members: members},
	}
	return c, c.SetKeys(cfg.Keys)
}

// Run takes part in the cluster until ctx ends, then leaves. It returns after everything that it
// started has ended. The error is nil, or says why the node could not start. Unreachable seeds are
// not an error; they are retried forever.
//
// Leaving takes about 1 s, or 0.7 s if SetState(Leaving) was called earlier. It takes up to 4 s if
// no other member responds.
func (c *Cluster) Run(ctx context.Context) error {
	if c.ran.Swap(true) {
		return errRunTwice
	}
	if err := c.Listen(); err != nil {
		return err
	}
	defer c.gossipLog.closed.Store(true)
	list, err := c.startGossip()
	if err != nil {
		return err
	}
	inner, stop := context.WithCancel(ctx)
	defer stop()
	j := newJoiner(c, list.Join)
	var wg sync.WaitGroup
	wg.Go(func() { c.logEvents(inner) })
	wg.Go(func() { c.awaitFormed(inner, j.tried) })
	wg.Go(func() { j.run(inner) })
	var dials sync.WaitGroup // a dial ends only when the transport is shut down
	dials.Go(func() { c.watchPorts(inner, list.Ping) })
	c.sendMetadata(ctx, list.UpdateNode)
	stop()
	wg.Wait()
	c.leave(list)
	err = list.Shutdown()
	j.attempts.Wait()
	c.awaitProbes(list)
	dials.Wait()
	return err
}

// startGossip starts memberlist. The transport accepts streams only afterward. Otherwise memberlist
// could answer a joining node before it knows about itself, with an empty list of members.
func (c *Cluster) startGossip() (*memberlist.Memberlist, error) {
	cfg, d := gossipConfig(), delegate{c}
	cfg.Name, cfg.Label = c.cfg.Name, c.cfg.Label
	cfg.Transport, cfg.BindPort = c.transport, int(c.transport.advertise.Port())
	cfg.Delegate, cfg.Events, cfg.Alive, cfg.Merge, cfg.Conflict, cfg.Ping = d, d, d, d, d, d
	cfg.Keyring = &c.keyring
	cfg.Logger = slog.NewLogLogger(slogHandler{c.gossipLog}, slog.LevelDebug)
	c.transport.start()
	list, err := memberlist.Create(cfg)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start the gossip: %w", err), c.transport.Shutdown())
	}
	close(c.transport.ready)
	return list, nil
}

// sendMetadata sends this node's metadata to the others after each change, until ctx ends. Changes
// during a send are combined. memberlist drops an update if it refutes an accusation at the same
// time, as it does after a restart. No exchange repairs that, so the update is repeated.
//
// It is also repeated while most members are silent, because they use up its copies. The survivors
// of an outage would otherwise learn of a change only with the next full exchange.
func (c *Cluster) sendMetadata(ctx context.Context, update updateFunc) {
	for {
		select {
		case <-c.metaChanged:
			for sent := 0; sent <= c.members.silentPerAlive() && ctx.Err() == nil; sent++ {
				c.updateNode(update)
			}
			if meta := c.members.selfMeta(); c.announced.Load() != string(meta.encode()) {
				wakeup.Poke(c.metaChanged)
			}
		case <-ctx.Done():
			return
		}
	}
}

// updateFunc is [memberlist.Memberlist.UpdateNode].
type updateFunc func(timeout time.Duration) error

// updateNode waits until enough members have received the metadata, which takes one or two gossip
// intervals. In a partition it takes the whole time-out; the next full exchange then delivers the
// change.
func (c *Cluster) updateNode(update updateFunc) {
	if err := update(updateTimeout); err != nil {
		c.cfg.Logger.Debug("metadata not sent in time", "error", err)
	}
}

// leave first announces the state Leaving, which distinguishes a node that left from one that died.
// A node that does not own its name announces nothing, because the others would apply it to the
// owner.
func (c *Cluster) leave(list *memberlist.Memberlist) {
	if owner, taken := c.NameConflict(); taken {
		c.cfg.Logger.Warn("stopping without leaving, another node has the same name",
			"address", owner)
		return
	}
	c.SetState(Leaving)
	select {
	case <-c.metaChanged: // set by SetState, or by a change that sendMetadata did not get to
		c.updateNode(list.UpdateNode)
		if !c.members.isAlone() {
			<-time.After(gossipTime) // indirect receivers must get the state before the leave message
		}
	default:
	}
	if err := list.Leave(leaveTimeout); err != nil {
		c.cfg.Logger.Info("leave message not sent in time", "error", err)
	}
}

// awaitProbes waits until all goroutines of memberlist must have ended, because its Shutdown waits
// for none of them. Shutdown closed the streams, but an unanswered probe may remain. It lasts for
// the probe interval times the health score, which decreases only at the end of a probe.
func (c *Cluster) awaitProbes(list *memberlist.Memberlist) {
	const slack = 50 * time.Millisecond
	if !c.members.isAlone() {
		<-time.After(time.Duration(list.GetHealthScore()+1)*probeInterval + slack)
	}
}

// Members returns all known members, including this node, sorted by name. Up to 256 members that
// died or left are kept for a day.
func (c *Cluster) Members() []Member { return c.members.list() }

// Changes returns a new channel with capacity 1. It receives a value at once, and after each change
// of Members. Call it once per reader: the channels are never released.
func (c *Cluster) Changes() <-chan struct{} { return c.members.watch() }

// SetState announces this node's state to the other members. It does not wait.
func (c *Cluster) SetState(s State) { c.setMeta(func(m *Meta) { m.State = s }) }

// SetBusLive announces whether this node's connection to the bus is live. It does not wait.
func (c *Cluster) SetBusLive(live bool) { c.setMeta(func(m *Meta) { m.BusLive = live }) }

func (c *Cluster) setMeta(set func(*Meta)) {
	if c.members.updateSelf(func(m *Member) { set(&m.Meta) }) {
		wakeup.Poke(c.metaChanged)
	}
}

// NameConflict returns the gossip address of another live node that has this node's name and had it
// first. The other members ignore this node then. It should not become ready, and it does not
// announce when it leaves.
//
// After a restart at another address, the owner is the node's own previous start, until that is
// declared dead a few seconds later.
func (c *Cluster) NameConflict() (owner netip.AddrPort, taken bool) { return c.name.conflict() }

// errAddressInUse means that the gossip port cannot be bound. Free the port or configure another
// one.
var errAddressInUse = errors.New("the gossip port cannot be bound; free it or configure another")

// ErrNoAdvertise means that the node listens on all addresses, but has no private address to
// announce. Set [Config.Advertise].
var ErrNoAdvertise = errors.New("no address to announce to other nodes; configure one")

// errIncompatible means that a peer was rejected because of its metadata or its ring. The wrapping
// error gives the details. Run all nodes with the same ring configuration.
var errIncompatible = errors.New("incompatible peer")

// errRunTwice means that Run was called a second time. Create a new [Cluster] instead.
var errRunTwice = errors.New("a cluster can run only once")

// Formed returns a channel that is closed when the cluster has formed. The node must have tried its
// seeds, and see either [Config.Expect] members or another member that is ready. After
// [Config.ExpectTimeout] the channel is closed in any case.
func (c *Cluster) Formed() <-chan struct{} { return c.formed }

// Missing returns how many members the cluster still waits for before it has formed.
func (c *Cluster) Missing() int {
	select {
	case <-c.formed:
		return 0
	default:
		return max(0, c.cfg.Expect-c.members.countAlive())
	}
}

// awaitFormed closes formed. The channel tried is closed after the seeds have been tried.
func (c *Cluster) awaitFormed(ctx context.Context, tried <-chan struct{}) {
	timer := time.NewTimer(c.cfg.ExpectTimeout)
	defer timer.Stop()
	changes := c.Changes()
	if missing := c.Missing(); missing > 0 {
		c.cfg.Logger.Info("waiting for members", "missing", missing, "expect", c.cfg.Expect,
			"timeout", c.cfg.ExpectTimeout)
	}
	var greeted <-chan time.Time // set while a seed may only be waiting for its admission
	expectsMore := func() bool { return greeted != nil || c.members.countAlive() < c.cfg.Expect }
	for tried != nil || (expectsMore() && !c.members.hasReadyPeer()) {
		select {
		case <-changes:
		case <-tried:
			tried = nil
			if c.cfg.Greet != nil && !c.strangers.isEmpty() {
				greeted = time.After(greetingTime)
			}
		case <-greeted:
			greeted = nil
		case <-timer.C:
			c.cfg.Logger.Warn("fewer members than expected, not waiting any longer",
				"members", c.members.countAlive(), "expect", c.cfg.Expect)
			close(c.formed)
			return
		case <-ctx.Done():
			return
		}
	}
	c.cfg.Logger.Info("cluster formed", "members", c.members.countAlive(), "expect", c.cfg.Expect)
	close(c.formed)
}

// logEvents logs changes of members, and rejected peers.
func (c *Cluster) logEvents(ctx context.Context) {
	changes, before := c.Changes(), make(map[string]Member)
	for {
		select {
		case <-changes:
			before = c.logChanges(before)
		case r := <-c.rejectLog.pending:
			c.rejectLog.report(r, time.Now())
		case <-ctx.Done():
			return
		}
	}
}

// logChanges logs the differences to the members before. It returns the current members.
func (c *Cluster) logChanges(before map[string]Member) map[string]Member {
	after := make(map[string]Member)
	members := c.Members()
	for _, m := range members {
		after[m.Name] = m
		old, known := before[m.Name]
		changed := !known || old.ID != m.ID || metricState(&old) != metricState(&m)
		if !m.Self && changed {
			level := slog.LevelInfo
			if m.Status == Dead {
				level = slog.LevelWarn
			}
			c.cfg.Logger.Log(context.Background(), level, "member changed", "node", m.Name,
				"state", metricState(&m), "address", m.Address, "gossip", m.GossipAddress, "id", m.ID)
		}
		if !m.Self && old.ID != m.ID {
			c.warnOfSharedAddress(&m, members)
		}
	}
	return after
}

// warnOfSharedAddress warns if calls to a new member may reach another one. A member with the same
// gossip address is only its predecessor, which has not been declared dead yet.
func (c *Cluster) warnOfSharedAddress(m *Member, members []Member) {
	stays := func(m *Member) bool { return !m.Status.Gone() && m.State != Leaving }
	i := slices.IndexFunc(members, func(other Member) bool {
		return other.Address == m.Address && other.GossipAddress != m.GossipAddress && stays(&other)
	})
	if i < 0 || !stays(m) {
		return
	}
	c.cfg.Logger.Warn("two nodes advertise the same address", "node", m.Name, "address", m.Address,
		"error", "node "+members[i].Name+" has it too, so calls reach the wrong node; "+
			"give each its own listen.rpc or advertise.rpc")
}
