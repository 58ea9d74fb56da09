package measure

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/cachetest"
	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/shard"
	"github.com/tenantry/tenantry/shard/shardtest"
	"github.com/tenantry/tenantry/subscriber"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

const (
	pacedRate   = 1000 // events per second
	pacedEvents = 1000 // events per round, at most
)

func pacedTenants() int { return testsize.Choose(100, 10_000) }

// BenchmarkEventVisible measures the time from PUBLISH until a read on the owner returns the
// event's value. The yardstick is the time until a bare go-redis subscriber has the message. Both
// get 1,000 events per second for 10,000 tenants, on channels of their own.
//
// In "cluster-link", events enter at another server. Redis leaves Nagle's algorithm on for its
// cluster links, so both sides wait up to 40 ms for delayed ACKs.
func BenchmarkEventVisible(b *testing.B) {
	b.Run("standalone", func(b *testing.B) {
		r := redistest.Start(b)
		cfg := subscriber.Config{Addresses: []string{r.Addr()}}
		eventVisible(b, &pacedBus{Config: cfg, from: r, to: r})
	})
	b.Run("sentinel", func(b *testing.B) {
		s := redistest.StartSentinels(b, redistest.Options{Replicas: 1})
		eventVisible(b, &pacedBus{from: s.Servers[0], to: s.Servers[0], Config: subscriber.Config{
			Mode: subscriber.ModeSentinel, Addresses: s.Addrs(), MasterName: redistest.MasterName,
		}})
	})
	for _, mode := range []string{"cluster", "cluster-link", "sharded"} {
		b.Run(mode, func(b *testing.B) {
			c := redistest.StartCluster(b, redistest.Options{})
			bus := &pacedBus{from: c.Servers[0], to: c.Servers[0], Config: subscriber.Config{
				Mode: subscriber.ModeCluster, Addresses: c.Addrs(), Sharded: mode == "sharded",
			}}
			if mode == "cluster-link" {
				bus.from = c.Servers[1]
			}
			if bus.Sharded {
				bus.findMasters(b, c)
				defer reportChannels(b, c)
			}
			eventVisible(b, bus)
		})
	}
}

// pacedBus says where events enter a bus, and where subscribers get them.
type pacedBus struct {
	subscriber.Config

	from, to *redistest.Server
	masters  map[int]*redistest.Server // by tenant; on a sharded bus, they replace both
}

func (p *pacedBus) findMasters(b *testing.B, c *redistest.Cluster) {
	ranges := p.to.Client().ClusterSlots(b.Context()).Val() //nolint:staticcheck // all servers know it
	p.masters = make(map[int]*redistest.Server)
	for i := range pacedTenants() {
		slot := int(p.to.Client().ClusterKeySlot(b.Context(), pacedTenant(i)).Val())
		for _, r := range ranges {
			if r.Start <= slot && slot <= r.End {
				p.masters[i] = c.Servers[slices.Index(c.Addrs(), r.Nodes[0].Addr)]
			}
		}
	}
}

func (p *pacedBus) channel(namespace string, tenant int) string {
	names := subscriber.Config{Namespace: namespace, Sharded: p.Sharded}
	return names.Channel(pacedTenant(tenant), "credit-configs")
}

// reportChannels reports the largest and the smallest share of a master in the node's channels.
func reportChannels(b *testing.B, c *redistest.Cluster) {
	var each []float64
	all := 0.0
	for _, master := range c.Servers {
		n := float64(len(master.Client().PubSubShardChannels(b.Context(), "crm:*").Val()))
		each, all = append(each, n), all+n
	}
	b.ReportMetric(slices.Max(each)/all, "most-channels")
	b.ReportMetric(slices.Min(each)/all, "fewest-channels")
}

func eventVisible(b *testing.B, r *pacedBus) {
	ours, bare := new(arrivals), new(arrivals)
	n := startOwner(b, r, ours)
	startBareSubscriber(b, r, bare)
	for i := 0; b.Loop(); i++ {
		pair := []*arrivals{ours, bare}
		if i%2 == 1 {
			slices.Reverse(pair)
		}
		for _, side := range pair {
			side.paced(b, r, i)
		}
	}
	b.ReportMetric(0, "ns/op")
	for _, p := range []int{50, 99} {
		o, y := ours.percentile(p), bare.percentile(p)
		b.ReportMetric(o, fmt.Sprintf("ours-p%d-ms", p))
		b.ReportMetric(y, fmt.Sprintf("yardstick-p%d-ms", p))
	}
	a, err := n.Read(b.Context(), pacedTenant(0), "credit-config", heapKey(0), cache.ReadOptions{})
	if err != nil || a.State != cache.Fresh || a.Source != cache.SourceEvent {
		b.Fatalf("%+v, %v: not the value of the event", a, err)
	}
}

func pacedTenant(i int) string { return fmt.Sprintf("tenant-%05d", i%pacedTenants()) }

// arrivals measures one of the two subscribers.
type arrivals struct {
	namespace string
	sent      [pacedEvents]time.Time
	took      [pacedEvents]time.Duration
	missing   atomic.Int64 // events of this round
	done      chan struct{}
	all       []time.Duration
}

// arrived records the arrival of an event of this round.
func (a *arrivals) arrived(id string) {
	n, err := strconv.Atoi(id)
	if err != nil {
		panic(err)
	}
	a.took[n] = time.Since(a.sent[n])
	if a.missing.Add(-1) == 0 {
		close(a.done)
	}
}

// paced publishes the events of a round at the configured rate and waits for all of them.
func (a *arrivals) paced(b *testing.B, r *pacedBus, round int) {
	events := min(pacedEvents, pacedTenants())
	a.missing.Store(int64(events))
	a.done = make(chan struct{})
	tick := time.NewTicker(time.Second / pacedRate)
	defer tick.Stop()
	for i := range events {
		<-tick.C
		channel, publish := r.channel(a.namespace, i*7), r.from.Client().Publish
		if r.Sharded {
			publish = r.masters[i*7%pacedTenants()].Client().SPublish
		}
		event := fmt.Sprintf(`{"eventId":"%d","version":%d,"data":{"operationCode":%q,"newValue":%d}}`, i,
			heapVersion+round+1, heapKey(0), i)
		a.sent[i] = time.Now()
		if err := publish(b.Context(), channel, event).Err(); err != nil {
			b.Fatal(err)
		}
	}
	select {
	case <-a.done:
	case <-time.After(10 * time.Second):
		b.Fatalf("%d events are missing", a.missing.Load())
	}
	a.all = append(a.all, a.took[:events]...)
}

// percentile returns a percentile in milliseconds.
func (a *arrivals) percentile(p int) float64 {
	slices.Sort(a.all)
	return a.all[len(a.all)*p/100].Seconds() * 1e3
}

// owner times the events of a shard. When Event has returned, every read sees the new value.
type owner struct {
	*shard.Node
	arrivals *arrivals
}

func (o owner) Event(e *subscriber.Event) {
	o.Node.Event(e)
	o.arrivals.arrived(e.ID)
}

// startOwner runs a shard without servers, with all tenants active.
func startOwner(b *testing.B, r *pacedBus, to *arrivals) *shard.Node {
	cfg := config.Default()
	to.namespace = cfg.Redis.Namespace
	set, err := cfg.Kinds.Set()
	if err != nil {
		b.Fatal(err)
	}
	c := cachetest.New(cache.Config{Kinds: set.Cache(), Origin: documents(1).reader()})
	n := shardtest.New(shard.Config{
		Kinds: set.Cache(), Cache: c, Limits: shard.Limits{ActivationsPerSecond: pacedTenants()},
	})
	bus, err := subscriber.New(r.Config, set, owner{n, to},
		slog.New(slog.DiscardHandler), nil)
	if err != nil {
		b.Fatal(err)
	}
	n.SetBus(bus)
	ctx, cancel := context.WithCancel(b.Context())
	running, ctx := errgroup.WithContext(ctx)
	for _, run := range []func(context.Context) error{bus.Run, c.Run, n.Run} {
		running.Go(func() error { return run(ctx) })
	}
	b.Cleanup(func() { cancel(); _ = running.Wait() })
	for i := range pacedTenants() {
		if _, err := n.Read(b.Context(), pacedTenant(i), "history", "x",
			cache.ReadOptions{}); err != nil {
			b.Fatal(err)
		}
	}
	nodetest.Until(b, "all tenants are live", func() bool {
		for i := range pacedTenants() {
			if n.State(pacedTenant(i)) != shard.Live {
				return false
			}
		}
		return true
	})
	return n
}

// startBareSubscriber subscribes to one channel of each tenant.
func startBareSubscriber(b *testing.B, r *pacedBus, to *arrivals) {
	to.namespace = "bare"
	sockets := make(map[*redistest.Server]*redis.PubSub)
	for i := range pacedTenants() {
		server := cmp.Or(r.masters[i], r.to)
		if sockets[server] == nil {
			sockets[server] = server.Client().Subscribe(b.Context())
		}
		subscribe := sockets[server].Subscribe
		if r.Sharded {
			subscribe = sockets[server].SSubscribe
		}
		if err := subscribe(b.Context(), r.channel(to.namespace, i)); err != nil {
			b.Fatal(err)
		}
		if _, err := sockets[server].Receive(b.Context()); err != nil {
			b.Fatal(err)
		}
	}
	for _, pubsub := range sockets {
		b.Cleanup(func() { _ = pubsub.Close() })
		go to.receive(pubsub)
	}
}

func (a *arrivals) receive(pubsub *redis.PubSub) {
	for {
		m, err := pubsub.ReceiveMessage(context.Background())
		if err != nil {
			return
		}
		var id string
		if _, err := fmt.Sscanf(m.Payload, `{"eventId":%q`, &id); err == nil {
			a.arrived(id)
		}
	}
}
