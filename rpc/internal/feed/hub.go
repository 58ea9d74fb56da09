package feed

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/tenantry/tenantry/cache/realtime"
	"github.com/tenantry/tenantry/rpc/internal/definition"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/peers"
)

const (
	// maxFeeds limits the followed tenants. No client keeps entries of others.
	maxFeeds = 250_000
	// checkInterval is the time between two looks for feeds without proofs, or without followers.
	checkInterval = 250 * time.Millisecond
	// maxScanInterval is the longest time between two checks that visit all feeds.
	maxScanInterval = time.Second
	// idleTimeout is how long a feed lasts that nobody needs.
	idleTimeout = 30 * time.Second
)

// Config configures a [Hub]. All fields but Registerer and ReportsReads are required.
type Config struct {
	Requests   *request.Middleware
	Dispatcher *dispatch.Dispatcher
	// ProofTTL and Bound are the settings of the cache.
	ProofTTL, Bound time.Duration
	// Scale returns the part of a limit that the node has memory for.
	Scale      func(limit int64) int64
	Registerer prometheus.Registerer
	// ReportsReads is set if the followers call [Feed.ReportReads]. They get no renewals.
	ReportsReads bool
}

// Hub has the feeds of a node. Callers of its methods hold its lock, except for [Hub.Use].
type Hub struct {
	cfg    Config
	resets prometheus.Counter
	// checked is the time of the last check. [Feed.IsProven] reads it without the lock.
	checked atomic.Pointer[time.Time]

	sync.Mutex
	users   int
	running *sync.WaitGroup // since the first of the current users came
	stop    context.CancelFunc
	feeds   map[string]*Feed // by tenant
	links   map[string]*link // by the ID of their peer
	scanAt  time.Time        // until then, no proof ends and no feed needs its next try
	// spelling and kinds describe this node at the last check.
	spelling peers.Spelling
	kinds    definition.Hash
}

// NewHub returns a hub without feeds.
func NewHub(cfg Config) *Hub {
	h, metrics := &Hub{cfg: cfg}, promauto.With(cfg.Registerer)
	h.checked.Store(new(time.Now()))
	h.resets = metrics.NewCounter(prometheus.CounterOpts{
		Name: "tenantry_feed_resets_total",
		Help: "Times that clients had to drop their copies of a tenant, because changes may be missing.",
	})
	metrics.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "tenantry_feeds", Help: "Tenants whose changes this node follows for near caches.",
	}, func() float64 {
		h.Lock()
		defer h.Unlock()
		return float64(len(h.feeds))
	})
	return h
}

// Use keeps the hub running until done. The last user ends all feeds, and waits for the goroutines.
func (h *Hub) Use() (done func()) {
	h.Lock()
	defer h.Unlock()
	if h.users++; h.users == 1 {
		ctx, stop := context.WithCancel(context.Background())
		h.running, h.stop = new(sync.WaitGroup), stop
		h.checked.Store(new(time.Now()))
		h.spelling = h.cfg.Requests.Names.OwnSpelling()
		h.kinds = h.cfg.Dispatcher.Definitions().Kinds()
		h.feeds, h.links = make(map[string]*Feed), make(map[string]*link)
		h.running.Go(func() { h.run(ctx) })
	}
	return h.leave
}

func (h *Hub) leave() {
	h.Lock()
	if h.users--; h.users == 0 {
		defer h.running.Wait()
		h.stop()
		for _, l := range h.links {
			l.close()
		}
		h.feeds = nil
	}
	h.Unlock()
}

// Follow returns the feed of a tenant, and starts it if needed. It returns nil if there are too
// many.
func (h *Hub) Follow(tenant string) *Feed {
	f, now := h.feeds[tenant], time.Now()
	if f == nil {
		if h.users == 0 || int64(len(h.feeds)) >= h.cfg.Scale(maxFeeds) {
			return nil
		}
		f = &Feed{
			hub: h, tenant: strings.Clone(tenant), ready: make(chan struct{}), created: now,
			followers: make(map[Follower]Keeper),
		}
		h.feeds[f.tenant] = f
		f.attach(now)
	}
	f.usedAt = now
	return f
}

// End ends a feed at once.
func (h *Hub) End(f *Feed) {
	f.detach()
	f.setProof(time.Time{})
	delete(h.feeds, f.tenant)
}

// Lookup returns the feed of a tenant, or nil.
func (h *Hub) Lookup(tenant string) *Feed { return h.feeds[tenant] }

// Lease returns how much longer all copies stay within the bound if their followers hear nothing
// more. At the last check, each feed with copies had a proof that was at most ProofTTL old.
func (h *Hub) Lease() time.Duration {
	return max(0, h.cfg.Bound-h.cfg.ProofTTL-realtime.Since(*h.checked.Load()))
}

// hasSlept reports whether the machine has slept since the last check. The times of feeds and of
// their copies have not counted that, so no proof holds until the next check has reset them all.
func (h *Hub) hasSlept(now time.Time) bool { return realtime.Slept(*h.checked.Load(), now) > 0 }

func (h *Hub) run(ctx context.Context) {
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			h.check()
		case <-ctx.Done():
			return
		}
	}
}

// check resets the feeds without a recent proof, and ends those that nobody needs.
func (h *Hub) check() {
	h.Lock()
	defer h.Unlock()
	now := time.Now()
	spelling, kinds := h.cfg.Requests.Names.OwnSpelling(), h.cfg.Dispatcher.Definitions().Kinds()
	if spelling != h.spelling || kinds != h.kinds || h.hasSlept(now) {
		h.spelling, h.kinds = spelling, kinds
		h.restart(now)
	}
	if !now.Before(h.scanAt) {
		h.scan(now)
	}
	h.checked.Store(&now)
}

// scanBy makes the first check from the given time on visit all feeds.
func (h *Hub) scanBy(at time.Time) {
	if at.Before(h.scanAt) {
		h.scanAt = at
	}
}

func (h *Hub) scan(now time.Time) {
	h.scanAt = now.Add(maxScanInterval)
	forgotten := now.Add(-h.cfg.Bound - ReadTimeout)
	for _, f := range h.feeds {
		if len(f.followers) > 0 {
			f.usedAt = now
		} else if now.Sub(f.usedAt) > idleTimeout {
			h.End(f)
			continue
		}
		if f.isLive(now) {
			h.scanBy(f.proven.Add(h.cfg.ProofTTL))
		} else {
			f.lose(now)
		}
		f.forgetChanges(forgotten)
		f.checkPlacement(now)
		if f.link == nil {
			h.scanBy(f.settled)
		}
	}
	for _, l := range h.links {
		if len(l.feeds) == 0 {
			l.close()
		}
	}
}

// restart resets all feeds and closes their links. After a reload, copies may have values or keys
// that this node would no longer give.
func (h *Hub) restart(now time.Time) {
	for _, f := range h.feeds {
		f.detach()
		f.position = nil
		f.retryAt(now)
		f.lose(now)
	}
	for _, l := range h.links {
		l.close()
	}
}
