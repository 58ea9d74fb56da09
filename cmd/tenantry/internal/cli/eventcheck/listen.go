package eventcheck

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/subscriber"
)

// connectTimeout bounds the first connection, for a server that accepts it and never answers.
const connectTimeout = 10 * time.Second

// Check listens to a bus and counts its events.
type Check struct {
	bus      subscriber.Config
	tenant   string
	duration time.Duration
	end      *time.Timer // stops listening

	mu    sync.Mutex
	stats *stats
}

// New returns a check of one tenant, or of all if tenant is empty.
func New(cfg *config.Config, bus subscriber.Config, tenant string,
	duration time.Duration) (*Check, error) {
	set, err := cfg.Kinds.Set()
	if err != nil {
		return nil, err
	}
	bus.Topics = set.Topics()
	return &Check{
		bus: bus, tenant: cfg.Tenants.Case.Fold(tenant), duration: duration,
		stats: newStats(set, cfg.Kinds.Envelope),
	}, nil
}

// Run listens for the duration, or until ctx ends. It fails if it cannot connect.
func (e *Check) Run(ctx context.Context) (*Report, error) {
	ctx, cancel := context.WithCancel(ctx)
	e.end = time.AfterFunc(connectTimeout+e.duration, cancel)
	defer e.end.Stop()
	var looking sync.WaitGroup
	looking.Go(func() { e.lookAround(ctx) })
	err := e.listen(ctx)
	cancel()
	looking.Wait()
	if err != nil {
		return nil, err
	}
	return e.stats.report(), nil
}

// Counts returns the numbers of events and topics so far.
func (e *Check) Counts() (events uint64, topics int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.stats.events, len(e.stats.topics)
}

// listen listens until ctx ends, and reconnects after an error. It fails only if the first
// connection fails. The duration begins with that connection.
func (e *Check) listen(ctx context.Context) error {
	connected, tenant := false, e.tenant
	for {
		err := subscriber.Listen(ctx, e.bus, tenant, func() {
			if !connected {
				connected = true
				e.end.Reset(e.duration)
			}
		}, e.onMessage)
		switch {
		case err == nil:
			return nil
		case !connected && (errors.Is(err, subscriber.ErrWrongServer) || e.bus.Sharded):
			return err
		case !connected && tenant != "" && redis.IsPermissionError(err):
			tenant = "" // the user may have the right to the whole namespace
			continue
		case !connected && redis.IsPermissionError(err):
			prefix := strings.TrimSuffix(e.bus.Channel("", ""), ":")
			return fmt.Errorf("%w; the Redis user needs +psubscribe on exactly the pattern %s*", err, prefix)
		case !connected:
			return fmt.Errorf("%w; is Redis at %s?", err, e.bus.Addresses[0])
		}
		e.onDisconnect(err)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(500 * time.Millisecond):
		}
	}
}

// lookAround collects the names of other channels if the namespace has no event in the first half
// of the time. It stops after 1,000 messages, because Redis may carry many. The user may lack the
// right to see them.
func (e *Check) lookAround(ctx context.Context) {
	const most = 1000
	select {
	case <-ctx.Done():
		return
	case <-time.After(e.duration / 2):
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	seen := 0
	_ = subscriber.Listen(ctx, e.bus, subscriber.Everything, func() {}, func(m subscriber.Message) {
		e.mu.Lock()
		defer e.mu.Unlock()
		if seen++; seen == most || !e.stats.addElsewhere(m.Channel) {
			cancel()
		}
	})
}

func (e *Check) onMessage(m subscriber.Message) {
	if e.tenant != "" && m.Tenant != e.tenant {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.stats.add(m, time.Now())
}

func (e *Check) onDisconnect(err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.stats.addInterruption(err)
}
