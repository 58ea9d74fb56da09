package nemesis

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
	"github.com/tenantry/tenantry/cmd/chaos/internal/proxy"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

// faults returns the faults that a cluster can have.
func faults(c *testbed.Config) []fault {
	ofOrigin := append(responseFaults(), lateFaults()...)
	isPostgres := c.OriginType == testbed.Postgres // then changes come over the link to the origin
	if isPostgres {
		ofOrigin = postgresFaults()
	}
	all := slices.Concat([]fault{
		{"node-kill", partNodes, true, true, killNode},
		{"node-stop", partNodes, true, true, stopNode},
		{"node-pauses", partNodes, true, true, pauseNode},
	}, busFaults(c), []fault{
		{"origin-cut", partOrigin, false, isPostgres, onLink((*injection).setOriginLink, disconnect)},
		{"origin-freeze", partOrigin, false, isPostgres, onLink((*injection).setOriginLink, freeze)},
	}, ofOrigin, graceFaults(c))
	if c.Nodes == 1 {
		return all
	}
	for _, f := range all {
		link := strings.HasPrefix(f.name, "bus-") && f.name != "bus-demoted"
		if link || f.name == "origin-cut" || f.name == "origin-freeze" {
			all = append(all, fault{f.name + "-one", f.part, true, f.loses, f.inject})
		}
	}
	if c.Redis == testbed.Standalone {
		all = append(all, fault{"node-join-late", partNodes, false, true, joinLate})
	}
	if c.HasRing() {
		all = append(all, peerFaults()...)
	}
	all = append(all, deploymentFaults()...)
	if c.Redis == testbed.Standalone && !isPostgres {
		all = append(all,
			fault{"kinds-restart", partNodes, false, true, rollKinds((*testbed.Node).RestartWithKinds)},
			fault{"kinds-reload", partNodes, false, true, rollKinds((*testbed.Node).ReloadKinds)})
	}
	return all
}

// graceFaults returns the faults that need coherence.grace.
func graceFaults(c *testbed.Config) []fault {
	if c.Grace == 0 || (c.Redis != testbed.Standalone && c.Redis != testbed.NoRedis) {
		return nil
	}
	return []fault{{"blackout", partOrigin, false, true, blackOut}}
}

// blackOut hides all changes from the nodes until their grace is over. The writers go on.
func blackOut(ctx context.Context, i *injection) (func() error, error) {
	i.conns = proxy.AllConns
	i.hold = max(i.hold, min(i.Config.Grace, i.Log.Kinds[0].MaxStale)+i.Config.Bound)
	i.after = i.Config.Bound // the nodes reconnect at growing intervals
	setBoth := func(i *injection, f proxy.Fault) {
		i.setOriginLink(f)
		if i.Config.Redis != testbed.NoRedis {
			i.setBus(f)
		}
	}
	return onLink(setBoth, disconnect)(ctx, i)
}

// ChangesKinds reports whether a fault changes the kinds. It needs live balances, and occurs only
// in a run that names it.
func ChangesKinds(name string) bool { return strings.HasPrefix(name, "kinds-") }

// rollKinds returns a fault that changes the kinds of one node after the other. The change stays.
func rollKinds(change func(*testbed.Node, context.Context) error) inject {
	return func(ctx context.Context, i *injection) (func() error, error) {
		return nil, i.Cluster.RollKinds(ctx, change, i.hold/2)
	}
}

func disconnect(*injection) proxy.Fault { return proxy.Fault{Disconnect: true} }
func freeze(*injection) proxy.Fault     { return proxy.Fault{FreezeUp: true, FreezeDown: true} }
func silence(*injection) proxy.Fault    { return proxy.Fault{FreezeDown: true} }
func delay(i *injection) proxy.Fault    { return proxy.Fault{Delay: i.upTo(i.hold / 4)} }

func busFaults(c *testbed.Config) []fault {
	if c.Redis == testbed.NoRedis {
		return nil
	}
	if c.Redis != testbed.Standalone {
		return serverFaults(c.Redis)
	}
	drop := func(i *injection) proxy.Fault { return proxy.Fault{DropAfter: 1 + i.rand.Int64N(20_000)} }
	all := []fault{
		{"bus-cut", partBus, false, true, onLink((*injection).setBus, disconnect)},
		{"bus-freeze", partBus, false, true, onLink((*injection).setBus, freeze)},
		{"bus-silent", partBus, false, true, onLink((*injection).setBus, silence)},
		{"bus-delay", partBus, false, true, onLink((*injection).setBus, delay)},
		{"bus-drop", partBus, false, true, onLink((*injection).setBus, drop)},
		{"bus-deaf", partBus, false, true, dropMessages},
		{"bus-wrong-server", partBus, false, true, misdirect},
		{"bus-demoted", partBus, false, true, demote},
		{"redis-restart", partBus, false, true, restartRedis},
		{"redis-freeze", partBus, false, true, freezeRedis},
		{"redis-pause", partBus, false, true, pauseRedis},
		{"redis-kill-pubsub", partBus, false, true, killSubscribers},
	}
	if c.OriginType == testbed.Postgres { // the others need events
		return all
	}
	return append(all, []fault{
		{"redis-output-buffer", partBus, false, true, overflow},
		{"flood", partBus, false, true, flood},
		{"bad-events", partBus, false, true, badEvents},
		{"lag-reconnect", partStorage, false, true, reconnectDuringLag},
	}...)
}

func responseFaults() (all []fault) {
	const ms = time.Millisecond
	for _, f := range []struct {
		name  string
		fault origin.Fault
	}{
		{"origin-slow", origin.Fault{Before: 400 * ms, After: 2500 * ms, Share: 0.7}},
		{"origin-late", origin.Fault{After: 900 * ms, Share: 1}},
		{"origin-late-lists", origin.Fault{After: 1500 * ms, Share: 1, Lists: true}},
		{"origin-500", origin.Fault{Status: http.StatusInternalServerError, Share: 1}},
		{"origin-flaky", origin.Fault{Status: http.StatusNotFound, Share: 0.5}},
		{"origin-hang", origin.Fault{Hang: true, Share: 0.8}},
		{"origin-cut-body", origin.Fault{InBody: true, Share: 0.8}},
	} {
		inject := func(_ context.Context, i *injection) (func() error, error) {
			i.Origin.Set(f.fault)
			return func() error { i.Origin.Set(origin.Fault{}); return nil }, nil
		}
		all = append(all, fault{f.name, partOrigin, false, false, inject})
	}
	return all
}

func peerFaults() []fault {
	return []fault{
		{"peer-cut", partPeers, true, false, onLink((*injection).setCalls, disconnect)},
		{"peer-freeze", partPeers, true, false, onLink((*injection).setCalls, freeze)},
		{"peer-silent", partPeers, true, false, onLink((*injection).setCalls, silence)},
		{"peer-delay", partPeers, true, false, onLink((*injection).setCalls, delay)},
		{"gossip-cut", partPeers, true, false, onGossip(testbed.Both, disconnect)},
		{"gossip-deaf", partPeers, true, false, onGossip(testbed.To, disconnect)},
		{"gossip-mute", partPeers, true, false, onGossip(testbed.From, disconnect)},
		{"gossip-freeze", partPeers, true, false, onGossip(testbed.Both, freeze)},
		{"split", partPeers, false, false, split},
	}
}

func deploymentFaults() []fault {
	return []fault{
		{"node-drain", partNodes, true, false, drainNode},
		{"node-restart", partNodes, true, false, restartNode},
		{"node-join", partNodes, false, false, joinNode},
		{"node-flap", partNodes, true, true, flapNode},
		{"nodes-restart", partNodes, false, true, restartAll},
	}
}

// inject is the type of fault.inject.
type inject = func(context.Context, *injection) (undo func() error, err error)

// failureTimeout is the time after which the other nodes consider a silent node dead.
const failureTimeout = 4 * time.Second

// maybeDead extends every other fault in a cluster until the node is considered dead.
func (i *injection) maybeDead(hold time.Duration) time.Duration {
	if len(i.Cluster.Nodes()) > 1 && i.rand.IntN(2) == 0 {
		return max(hold, failureTimeout)
	}
	return hold
}

func killNode(ctx context.Context, i *injection) (func() error, error) {
	i.nodes[0].Kill()
	i.hold, i.after = i.maybeDead(i.hold/8), i.hold/2
	return func() error { return i.nodes[0].Start(context.WithoutCancel(ctx)) }, nil
}

// recoveryGrace is the time after a stop in which the node may still answer old requests.
const recoveryGrace = time.Second

// loneStops is how often a node without others is stopped in a row. Only the moments after a stop
// have answers then, and on two cores one of them has too few.
const loneStops = 3

// stopNode stops the node until its proofs have expired.
func stopNode(ctx context.Context, i *injection) (func() error, error) {
	if len(i.Cluster.Nodes()) == 1 {
		for range loneStops - 1 {
			i.nodes[0].Stop()
			testbed.Sleep(ctx, 2*i.hold)
			i.nodes[0].Continue()
			testbed.Sleep(ctx, recoveryGrace)
		}
	}
	i.nodes[0].Stop()
	i.hold, i.after = i.maybeDead(2*i.hold), recoveryGrace
	return func() error { i.nodes[0].Continue(); return nil }, nil
}

// pauseNode stops the node many times for short.
func pauseNode(ctx context.Context, i *injection) (func() error, error) {
	err := i.repeat(ctx, i.hold/8, func() error {
		i.nodes[0].Stop()
		testbed.Sleep(ctx, i.upTo(i.hold/2))
		i.nodes[0].Continue()
		return nil
	})
	testbed.Sleep(ctx, recoveryGrace)
	return nil, err
}

// flapNode kills the node four times, as soon as it is ready again.
func flapNode(ctx context.Context, i *injection) (func() error, error) {
	for range 4 {
		i.nodes[0].Kill()
		testbed.Sleep(ctx, i.upTo(i.hold/8))
		if err := i.nodes[0].Start(context.WithoutCancel(ctx)); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

func drainNode(ctx context.Context, i *injection) (func() error, error) {
	i.hold = i.upTo(i.hold / 2)
	return func() error { return i.nodes[0].Start(context.WithoutCancel(ctx)) }, i.nodes[0].Drain(ctx)
}

func restartNode(ctx context.Context, i *injection) (func() error, error) {
	i.hold = 0
	return drainNode(ctx, i)
}

// restartAll drains all nodes at once and starts them again.
func restartAll(ctx context.Context, i *injection) (func() error, error) {
	running, ctx := i.Cluster.Running(), context.WithoutCancel(ctx)
	for _, n := range running {
		n.MarkDown()
	}
	for _, do := range []func(*testbed.Node, context.Context) error{
		(*testbed.Node).Drain, (*testbed.Node).Start,
	} {
		var g errgroup.Group
		for _, n := range running {
			g.Go(func() error { return do(n, ctx) })
		}
		if err := g.Wait(); err != nil {
			return nil, err
		}
	}
	return nil, i.Cluster.AwaitRing(ctx)
}

// joinNode adds a node for a while.
func joinNode(ctx context.Context, i *injection) (func() error, error) {
	n, err := i.Cluster.AddTemporary(context.WithoutCancel(ctx))
	if err != nil {
		return nil, err
	}
	i.hold = i.upTo(i.hold)
	return func() error { return n.Drain(ctx) }, nil
}

// joinLate adds a node while the others get events late. Their exports must contain the events
// that they have not received yet.
func joinLate(ctx context.Context, i *injection) (func() error, error) {
	i.nodes, i.conns = i.Cluster.Running(), proxy.AllConns
	i.setBus(proxy.Fault{Delay: i.hold / 8})
	defer i.setBus(proxy.Fault{})
	return joinNode(ctx, i)
}

// onLink returns a fault of links.
func onLink(set func(*injection, proxy.Fault), f func(*injection) proxy.Fault) inject {
	return func(_ context.Context, i *injection) (func() error, error) {
		set(i, f(i))
		return func() error { set(i, proxy.Fault{}); return nil }, nil
	}
}

func (i *injection) setBus(f proxy.Fault) {
	if f.Conns == proxy.AllConns {
		f.Conns = i.conns
	}
	for _, n := range i.nodes {
		n.Bus.Set(f)
	}
}

func (i *injection) setOriginLink(f proxy.Fault) {
	for _, n := range i.nodes {
		n.Origin.Set(f)
	}
}

// setCalls sets a fault of the calls to a node, from it, or both.
func (i *injection) setCalls(f proxy.Fault) { i.Cluster.SetCalls(i.nodes, i.direction, f) }

func onGossip(d testbed.Direction, f func(*injection) proxy.Fault) inject {
	set := func(i *injection, f proxy.Fault) { i.Cluster.SetGossip(i.nodes, d, f) }
	return func(ctx context.Context, i *injection) (func() error, error) {
		i.hold, i.after = i.maybeDead(i.hold), i.hold/2
		return onLink(set, f)(ctx, i)
	}
}

// dropMessages lets Redis answer but drops all messages. At the end it closes the connections. If
// the messages returned between two heartbeats, only sequences could reveal the lost ones.
func dropMessages(_ context.Context, i *injection) (func() error, error) {
	i.setBus(proxy.Fault{DropMessages: true})
	return func() error { i.reconnectBus(proxy.Fault{}); return nil }, nil
}

// reconnectBus sets a fault for new connections and closes the others.
func (i *injection) reconnectBus(f proxy.Fault) {
	i.setBus(proxy.Fault{Disconnect: true})
	i.setBus(f)
}

// misdirect leads the nodes to a server that answers and accepts subscriptions, but that no
// publisher uses.
func misdirect(ctx context.Context, i *injection) (func() error, error) {
	at, stop, err := i.Cluster.StartWrongServer(ctx)
	if err != nil {
		return nil, err
	}
	i.conns = proxy.AllConns
	i.reconnectBus(proxy.Fault{Target: at})
	return func() error { i.reconnectBus(proxy.Fault{}); stop(); return nil }, nil
}

// demote makes the master a replica for a while.
func demote(ctx context.Context, i *injection) (func() error, error) {
	return i.Cluster.DemoteRedis(context.WithoutCancel(ctx))
}

// split splits the cluster into random halves until each considers the other dead.
func split(_ context.Context, i *injection) (func() error, error) {
	all := i.Cluster.Nodes()
	half := make([]*testbed.Node, 0, len(all)/2)
	for _, k := range i.rand.Perm(len(all))[:len(all)/2] {
		half = append(half, all[k])
	}
	i.hold, i.after = max(i.hold, failureTimeout), i.hold/2
	i.Cluster.Split(half)
	return func() error { i.Cluster.Heal(half); return nil }, nil
}

func restartRedis(ctx context.Context, i *injection) (func() error, error) {
	i.hold, i.after = i.upTo(i.hold), i.hold/4
	return i.Cluster.StopRedis(context.WithoutCancel(ctx)), nil
}

func freezeRedis(_ context.Context, i *injection) (func() error, error) {
	thaw := i.Cluster.FreezeRedis()
	return func() error { thaw(); return nil }, nil
}

func pauseRedis(ctx context.Context, i *injection) (func() error, error) {
	mode := []string{"ALL", "WRITE"}[i.rand.IntN(2)]
	err := testbed.Retry(ctx, func() error {
		return i.Cluster.Redis.Do(ctx, "CLIENT", "PAUSE", i.hold.Milliseconds(), mode).Err()
	})
	return func() error { return nil }, err // it ends by itself
}

func killSubscribers(ctx context.Context, i *injection) (func() error, error) {
	return nil, i.repeat(ctx, i.hold/2, func() error {
		return i.Cluster.Redis.Do(ctx, "CLIENT", "KILL", "TYPE", "pubsub").Err()
	})
}

// overflow freezes the subscribers and floods a channel until Redis disconnects them.
func overflow(ctx context.Context, i *injection) (func() error, error) {
	i.setBus(proxy.Fault{Conns: proxy.PubSubConns, FreezeDown: true})
	defer i.setBus(proxy.Fault{})
	return nil, i.publish(ctx, 64<<10, 20*time.Millisecond)
}

func flood(ctx context.Context, i *injection) (func() error, error) {
	return nil, i.publish(ctx, 200, 10*time.Millisecond)
}

// publish publishes bursts of events for a key that nobody reads.
func (i *injection) publish(ctx context.Context, size int, pause time.Duration) error {
	const burst = 20
	tenant := origin.Tenant(0)
	message := fmt.Sprintf(
		`{"eventType":"flood","tenantId":%q,"data":{"operationCode":"flood%d","padding":%q}}`,
		tenant, i.rand.IntN(26), strings.Repeat("x", size))
	return i.repeat(ctx, pause, func() error {
		pipe := i.Cluster.Redis.Pipeline()
		for range burst {
			pipe.Publish(ctx, origin.Channel(tenant), message)
		}
		_, err := pipe.Exec(ctx)
		return err
	})
}

// badEvents publishes invalid events and sequences with gaps. Each causes a doubt.
func badEvents(ctx context.Context, i *injection) (func() error, error) {
	const body = `"tenantId":%q,"data":{"operationCode":"bad"}`
	tenant, n := origin.Tenant(0), 0
	valid := fmt.Sprintf(body, tenant)
	return nil, i.repeat(ctx, i.hold/8, func() error {
		n++
		message := []string{
			"no JSON", `{"data":{}}`, "{" + fmt.Sprintf(body, "another") + "}",
			`{"version":1.5,` + valid + "}",
			fmt.Sprintf(`{"source":"nemesis","sequence":%d,%s}`, 1000*n, valid),
			`{"padding":"` + strings.Repeat("x", 2<<20) + `",` + valid + "}",
		}[i.rand.IntN(6)]
		return i.Cluster.Redis.Publish(ctx, origin.Channel(tenant), message).Err()
	})
}
