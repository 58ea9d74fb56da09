package subscriber_test

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/subscriber"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

const (
	latencyTenants = 10_000
	latencyEvents  = 3000
	latencyRate    = 1000 // events per second
)

// latencyHandler measures the time from the publishing of an event to its handling.
type latencyHandler struct {
	*handler
	confirmed chan struct{}
	sent      []time.Time // by the ID of the event
	latencies chan time.Duration
}

func (l *latencyHandler) Confirmed(int, string)       { l.confirmed <- struct{}{} }
func (l *latencyHandler) Denied(int, string)          { panic("denial during the measurement") }
func (l *latencyHandler) Event(e *subscriber.Event)   { l.handled(e.ID) }
func (l *latencyHandler) Doubt(int, subscriber.Cause) { panic("doubt during the measurement") }
func (l *latencyHandler) Proof(int, time.Time)        {}
func (l *latencyHandler) Mark(int, uint64)            {}

func (l *latencyHandler) handled(id string) {
	n, err := strconv.Atoi(id)
	if err != nil {
		panic(err)
	}
	l.latencies <- time.Since(l.sent[n])
}

// BenchmarkPublishedToHandled compares a subscriber of 10,000 tenants with a bare go-redis
// subscriber, at 1,000 events a second. Read its metrics. The time per operation only shows the
// rate.
func BenchmarkPublishedToHandled(b *testing.B) {
	r := redistest.Start(b)
	b.Run("bare", func(b *testing.B) { measureLatency(b, r, subscribeBare) })
	b.Run("subscriber", func(b *testing.B) { measureLatency(b, r, subscribe) })
}

func measureLatency(b *testing.B, r *redistest.Server,
	subscribe func(*testing.B, *redistest.Server, *latencyHandler)) {
	l := &latencyHandler{
		handler: newHandler(), confirmed: make(chan struct{}, latencyTenants),
		sent: make([]time.Time, latencyEvents), latencies: make(chan time.Duration, latencyEvents),
	}
	subscribe(b, r, l)
	var all []time.Duration
	for b.Loop() {
		tick := time.NewTicker(time.Second / latencyRate)
		for i := range latencyEvents {
			<-tick.C
			l.sent[i] = time.Now()
			publish(b, r, fmt.Sprintf("crm:tenant-%d:roles", i*7%latencyTenants), strconv.Itoa(i))
		}
		tick.Stop()
		for range latencyEvents {
			all = append(all, <-l.latencies)
		}
	}
	slices.Sort(all)
	b.ReportMetric(float64(all[len(all)/2].Microseconds()), "p50-µs")
	b.ReportMetric(float64(all[len(all)*99/100].Microseconds()), "p99-µs")
	b.ReportMetric(float64(all[len(all)-1].Microseconds()), "max-µs")
}

func subscribeBare(b *testing.B, r *redistest.Server, l *latencyHandler) {
	client := redis.NewClient(&redis.Options{Addr: r.Addr()})
	pubsub := client.Subscribe(b.Context())
	b.Cleanup(func() { _ = pubsub.Close(); _ = client.Close() })
	for i := range latencyTenants {
		if err := pubsub.Subscribe(b.Context(), fmt.Sprintf("crm:tenant-%d:roles", i)); err != nil {
			b.Fatal(err)
		}
		if _, err := pubsub.Receive(b.Context()); err != nil {
			b.Fatal(err)
		}
	}
	go func() {
		for {
			m, err := pubsub.ReceiveMessage(context.Background())
			if err != nil {
				return
			}
			var id string
			if _, err := fmt.Sscanf(m.Payload, `{"eventId":%q`, &id); err == nil {
				l.handled(id)
			}
		}
	}()
}

func subscribe(b *testing.B, r *redistest.Server, l *latencyHandler) {
	s := startSubscriber(b, subscriber.Config{Addresses: []string{r.Addr()}}, l)
	for i := range latencyTenants {
		s.Follow(fmt.Sprintf("tenant-%d", i))
	}
	for range latencyTenants {
		<-l.confirmed
	}
}

// BenchmarkHeapPerTenant reports the heap per followed tenant with two channels: before the
// subscription, and after it, with the channel names that go-redis keeps.
func BenchmarkHeapPerTenant(b *testing.B) {
	const n = 10_000
	r := redistest.Start(b)
	for b.Loop() {
		l := &latencyHandler{handler: newHandler(), confirmed: make(chan struct{}, n)}
		cfg := subscriber.Config{Addresses: []string{r.Addr()}}
		s, err := subscriber.New(cfg, kinds{}, l, slog.New(slog.DiscardHandler), nil)
		if err != nil {
			b.Fatal(err)
		}
		before := heap()
		for i := range n {
			s.Follow(fmt.Sprintf("tenant-%d", i))
		}
		followed := heap()
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan struct{})
		go func() { defer close(done); _ = s.Run(ctx) }()
		for range n {
			<-l.confirmed
		}
		subscribed := heap()
		cancel()
		<-done
		b.ReportMetric(float64(followed-before)/n, "B/tenant-followed")
		b.ReportMetric(float64(subscribed-before)/n, "B/tenant-subscribed")
	}
}

func heap() uint64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// BenchmarkPublish compares one caller and 64 callers of a publisher with a bare client, whose
// pipelines have 64 events. Each operation is one event.
func BenchmarkPublish(b *testing.B) {
	r := redistest.Start(b)
	data := `{"operationCode":"crm.leads.create","changedFields":["credit_cost"],` +
		`"newValue":3.0,"oldValue":2.5}`
	message := `{"eventId":"change-123","eventType":"credit-config-changed","tenantId":"123",` +
		`"data":` + data + `}`
	p := newPublisher(b, config(r.Addr()))
	announce := func(b *testing.B) {
		_, err := p.Announce(b.Context(), "123", "credit-configs", subscriber.Announcement{
			ID: "change-123", Type: "credit-config-changed", Version: new(uint64(7)), Data: []byte(data),
		})
		if err != nil {
			b.Error(err)
		}
	}
	b.Run("one caller", func(b *testing.B) {
		for b.Loop() {
			announce(b)
		}
	})
	b.Run("64 callers", func(b *testing.B) {
		var callers sync.WaitGroup
		for i := range 64 {
			callers.Go(func() {
				for range b.N/64 + min(1, max(0, b.N%64-i)) {
					announce(b)
				}
			})
		}
		callers.Wait()
	})
	client := redis.NewClient(&redis.Options{Addr: r.Addr(), Protocol: 2})
	b.Cleanup(func() { _ = client.Close() })
	b.Run("bare, one caller", func(b *testing.B) {
		for b.Loop() {
			if err := client.Publish(b.Context(), "crm:123:credit-configs", message).Err(); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("bare pipelines of 64", func(b *testing.B) {
		for n := b.N; n > 0; n -= 64 {
			pipe := client.Pipeline()
			for range min(n, 64) {
				pipe.Publish(b.Context(), "crm:123:credit-configs", message)
			}
			if _, err := pipe.Exec(b.Context()); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// BenchmarkHeartbeat measures heartbeats over TLS, through fences. "new" beats so often that each
// has a new connection. "handoff" has the fences of 10,000 exports, four at a time as in a node.
func BenchmarkHeartbeat(b *testing.B) {
	g := redistest.StartSentinels(b, redistest.Options{TLS: true, Users: []string{user + plainRights}})
	for _, s := range g.Sentinels {
		s.Stop()
	}
	stat := func(section, name string) float64 {
		info := g.Servers[0].Client().InfoMap(b.Context(), section)
		n, err := strconv.ParseFloat(info.Item(section, name), 64)
		must(b, err)
		return n
	}
	usage := func() (seconds, connections float64) {
		return stat("CPU", "used_cpu_sys") + stat("CPU", "used_cpu_user"),
			stat("Stats", "total_connections_received")
	}
	for _, c := range []struct {
		name                 string
		heartbeat            time.Duration
		callers, fences, per int // per 0: for each connection
	}{
		{"new", 4 * time.Millisecond, 1, 0, 0}, {"kept", time.Second, 1, 5000, 5000},
		{"handoff", time.Second, 4, 10_000, 1},
	} {
		b.Run(c.name, func(b *testing.B) {
			cfg, h := secured(&g.Group, subscriber.ModeStandalone, g.Servers[0].Addr()), newHandler()
			cfg.Heartbeat, cfg.ProofTTL = c.heartbeat, 3*time.Second
			s := startSubscriber(b, cfg, h)
			h.awaitProof(b)
			cpuBefore, connectionsBefore := usage()
			for b.Loop() {
				var callers errgroup.Group
				callers.SetLimit(c.callers)
				for range c.fences {
					callers.Go(func() error { return s.Fence(b.Context(), 0) })
				}
				must(b, callers.Wait())
				if c.fences == 0 {
					h.awaitProof(b)
				}
			}
			cpu, connections := usage()
			n := cmp.Or(float64(b.N*c.per), connections-connectionsBefore)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(1e3*b.Elapsed().Seconds()/n, "ms")
			b.ReportMetric(1e3*(cpu-cpuBefore)/n, "redis-cpu-ms")
			b.ReportMetric((connections-connectionsBefore)/n, "connections")
		})
	}
}
