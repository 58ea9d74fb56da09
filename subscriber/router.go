package subscriber

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/tenantry/tenantry/cache/dns"
	"github.com/tenantry/tenantry/cache/realtime"
)

// router takes the batches of a [Publisher] to their servers, one batch at a time.
type router struct {
	cfg     Config
	locator locator
	pool    *pool
	// retries is set if the caller sends a failed batch again. The router then gives up early.
	retries bool

	route   route
	expires time.Time // of the route
	// resolved is when the address of [ModeStandalone] last led to a new connection.
	resolved time.Time
	// waitsForDNS is set while a failed lookup leaves the router without a connection.
	waitsForDNS bool
}

func newRouter(cfg Config) *router {
	return &router{cfg: cfg, locator: newLocator(cfg), pool: newPool(cfg)}
}

func (r *router) close() {
	r.locator.close()
	r.pool.close()
}

// send tries once to publish a batch, and stores the result in each event.
func (r *router) send(ctx context.Context, batch []*pendingEvent) {
	r.sendOnRoute(ctx, batch, r.refresh(ctx))
}

// sendOnRoute is send with the route of the last refresh, whose error is given.
func (r *router) sendOnRoute(ctx context.Context, batch []*pendingEvent, err error) {
	byServer := make(map[string][]*pendingEvent)
	for _, e := range batch {
		var addr string
		if e.err = err; err == nil {
			addr, e.err = r.route(e.slot)
		}
		if e.err == nil {
			byServer[addr] = append(byServer[addr], e)
		}
	}
	inParallel(slices.Collect(maps.Keys(byServer)), func(addr string) (done struct{}) {
		r.sendTo(ctx, addr, byServer[addr])
		return done
	})
	if slices.ContainsFunc(batch, (*pendingEvent).needsRetry) {
		r.expires = time.Time{}
	}
}

func (e *pendingEvent) needsRetry() bool { return e.err != nil && !redis.IsPermissionError(e.err) }

// refresh finds the servers again if the route has expired. A former master may keep its
// connections and acknowledge events that no node gets.
func (r *router) refresh(ctx context.Context) (err error) {
	now := time.Now()
	if now.Before(r.expires) && realtime.Slept(r.expires, now) == 0 {
		return nil
	}
	if r.cfg.Mode == ModeStandalone { // the same address may lead to another server
		if err := r.reconnect(ctx); err != nil {
			return err
		}
		now = time.Now() // a lookup that times out must leave time for events
	}
	ctx, cancel := context.WithTimeout(ctx, r.cfg.ProofTTL)
	defer cancel()
	if r.route, err = r.locator.locate(ctx); err == nil {
		r.expires = now.Add(r.cfg.Heartbeat)
	}
	return err
}

// reconnect replaces the connection to the address of [ModeStandalone].
//
// While DNS fails, it keeps a working connection, as the nodes do. The name may have moved
// meanwhile, so it does that only as long as their [secondDoubt] would come after the events.
func (r *router) reconnect(ctx context.Context) error {
	addr := r.cfg.Addresses[0]
	began := time.Now()
	timeout := r.cfg.attemptTimeout(0)
	if r.waitsForDNS { // it may only be slow
		timeout = r.cfg.ProofTTL
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := dialConn(ctx, r.cfg, addr, addr, nil)
	isCovered := realtime.Since(r.resolved) < secondDoubtDelay
	if dns.IsOutage(err) && isCovered && r.pool.hasIdle(addr) {
		return nil
	}
	r.pool.dropAll()
	r.waitsForDNS = dns.IsOutage(err)
	if err != nil {
		return err
	}
	r.pool.put(conn)
	r.resolved = began
	return nil
}

// attemptTimeout is how long a publisher waits for each step in sending messages of this size. By
// default, that is 1 s, and up to 3 s for a full batch. A new connection is faster than a silent
// one, whose retransmissions can pause for longer than the outage took.
func (c Config) attemptTimeout(size int) time.Duration {
	share := float64(min(size, maxBatchBytes)) / maxBatchBytes
	return time.Duration(float64(c.ProofTTL) * (1 + 2*share) / 3)
}

// sendTo sends events in one round trip, and checks the role of the server.
func (r *router) sendTo(ctx context.Context, addr string, events []*pendingEvent) {
	commands := append(make([]args, 0, 1+len(events)), hello())
	size := 0
	for _, e := range events {
		commands = append(commands, args{r.cfg.publishCommand(), e.channel, e.message})
		size += len(e.message)
	}
	timeout := r.cfg.ProofTTL
	if r.retries {
		timeout = r.cfg.attemptTimeout(size)
	}
	replies, err := r.pool.askWithin(ctx, addr, timeout, commands...)
	if err == nil {
		err = checkPublishing(addr, replies[0])
	}
	for i, e := range events {
		if e.err = err; err == nil {
			e.receivers, e.err = replies[1+i].Int64()
			e.err = explainRedirect(addr, e.err)
		}
	}
}
