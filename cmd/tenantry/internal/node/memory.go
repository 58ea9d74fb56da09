package node

import (
	"context"
	"log/slog"
	"runtime/metrics"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"
)

// memoryGuard keeps the process within limits.memory. The garbage collector frees what nobody uses.
// If the rest comes near the collector's limit, the guard lowers the budget of the cache, so that
// the largest tenants lose entries, reference data first. If that takes half of the budget, the
// node activates no more tenants.
type memoryGuard struct {
	limits *tenantLimits
	cache  interface {
		Bytes() int64
		SetNodeBytes(n int64)
	}
	shard interface{ PauseActivations(pause bool) }
	usage func() memoryUsage
	log   *slog.Logger

	mu        sync.Mutex
	collector *collector // nil: the node shares its process
	missing   int64      // part of limits.node_bytes that the cache must not use
	cycle     uint64     // the last one that check has seen
	since     time.Time
	lines     rate.Sometimes
}

// guardInterval is the time between two checks.
const guardInterval = 100 * time.Millisecond

func newMemoryGuard(l *tenantLimits, log *slog.Logger, reg prometheus.Registerer) *memoryGuard {
	g := &memoryGuard{
		limits: l, usage: readMemory, log: log, lines: rate.Sometimes{Interval: time.Minute},
	}
	reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "tenantry_memory_limit_bytes", Help: "limits.memory; 0: no limit.",
	}, func() float64 { return float64(l.current.Load().Memory) }), prometheus.NewGaugeFunc(
		prometheus.GaugeOpts{
			Name: "tenantry_memory_missing_bytes",
			Help: "Part of limits.node_bytes that is not available, because limits.memory is almost " +
				"reached.",
		}, func() float64 {
			g.mu.Lock()
			defer g.mu.Unlock()
			return float64(g.missing)
		}))
	return g
}

// budget returns the memory that the cache may use now.
func (g *memoryGuard) budget() int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return max(int64(g.limits.current.Load().Budget())-g.missing, 1)
}

// memoryUsage is a state of the process.
type memoryUsage struct {
	limit int64  // of the garbage collector
	used  int64  // bytes that the collector could not free in its last cycle
	cycle uint64 // number of cycles
	live  int64  // the part of used that is on the heap
}

// readMemory returns the state of this process.
func readMemory() memoryUsage {
	samples := []metrics.Sample{
		{Name: "/gc/cycles/total:gc-cycles"},
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/total:bytes"},
		{Name: "/gc/gomemlimit:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
		{Name: "/memory/classes/heap/unused:bytes"},
	}
	metrics.Read(samples)
	used := samples[1].Value.Uint64() + samples[2].Value.Uint64()
	for _, heap := range samples[4:] {
		used -= heap.Value.Uint64()
	}
	return memoryUsage{
		limit: int64(samples[3].Value.Uint64()), used: int64(used), cycle: samples[0].Value.Uint64(),
		live: int64(samples[1].Value.Uint64()),
	}
}

// run checks the memory at each interval until ctx ends.
func (g *memoryGuard) run(ctx context.Context) error {
	ticker := time.NewTicker(guardInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			g.check()
		case <-ctx.Done():
			return nil
		}
	}
}

// check changes the budget at most once in each cycle of the collector, because only the next cycle
// shows the effect. Without limits.memory, it only sets the pace of the collector.
func (g *memoryGuard) check() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if l := g.limits.current.Load(); l.Memory == 0 {
		if g.collector != nil {
			g.collector.setPace(l.Limits, g.usage().live)
		}
		return
	}
	u := g.usage()
	if u.cycle == g.cycle {
		return
	}
	before := g.missing
	g.measure(u)
	if g.missing != before {
		g.apply()
		g.report(before)
	}
}

// measure computes the missing memory. The caller holds mu.
func (g *memoryGuard) measure(u memoryUsage) {
	g.cycle = u.cycle
	budget, most := int64(g.limits.current.Load().Budget()), u.limit/4*3
	switch excess := u.used - most; {
	case excess > 0:
		g.missing = min(max(budget-g.cache.Bytes(), 0)+excess, budget)
	case excess < -most/8:
		g.missing = max(0, g.missing+excess/2)
	}
}

// limitsChanged applies new limits. A shortage ends unless it persists under them.
func (g *memoryGuard) limitsChanged() {
	g.mu.Lock()
	defer g.mu.Unlock()
	l, before := g.limits.current.Load(), g.missing
	if g.collector != nil {
		g.collector.setLimit(l.Limits)
		g.collector.setPace(l.Limits, g.usage().live)
	}
	if g.missing = 0; l.Memory > 0 && before > 0 {
		g.measure(g.usage())
	}
	g.apply()
	if g.missing != before {
		g.report(before)
	}
}

// apply sets the budget of the cache. The caller holds mu.
func (g *memoryGuard) apply() {
	budget := int64(g.limits.current.Load().Budget())
	g.cache.SetNodeBytes(max(budget-g.missing, 1))
	g.shard.PauseActivations(g.missing > budget/2)
}

// report logs the beginning and the end of a shortage. The caller holds mu.
func (g *memoryGuard) report(before int64) {
	switch {
	case before == 0:
		g.lines.Do(func() {
			g.since = time.Now()
			g.log.Warn("memory is short", "limit", "limits.memory", "now", "evicting more entries")
		})
	case g.missing == 0 && !g.since.IsZero():
		g.log.Info("memory is sufficient again", "after", time.Since(g.since))
		g.since = time.Time{}
	}
}
