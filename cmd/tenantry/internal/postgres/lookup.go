package postgres

import (
	"context"
	"math/rand/v2"
	"net"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/tenantry/tenantry/cache/dns"
)

const (
	// lookupPatience is how long a caller waits for DNS while an open connection could serve it.
	lookupPatience = 100 * time.Millisecond
	// renewalPause is the time until a pool repeats the lookup for its renewal.
	renewalPause = 10 * time.Second
)

// onSlowLookup is the key of a func(host string) in the context of a new connection.
type onSlowLookup struct{}

// watchLookups makes each new connection report a slow lookup to [Pool.acquire].
func watchLookups(cfg *pgxpool.Config) {
	configure := cfg.BeforeConnect
	cfg.BeforeConnect = func(ctx context.Context, conn *pgx.ConnConfig) error {
		if configure != nil {
			if err := configure(ctx, conn); err != nil {
				return err
			}
		}
		report, ok := ctx.Value(onSlowLookup{}).(func(string))
		if !ok {
			return nil
		}
		lookUp := conn.LookupFunc
		conn.LookupFunc = func(ctx context.Context, host string) ([]string, error) {
			slow := time.AfterFunc(lookupPatience, func() { report(host) })
			defer slow.Stop()
			return lookUp(ctx, host)
		}
		return nil
	}
}

// acquire returns a connection of the source. If that needs a slow lookup, and the pool has open
// connections, it returns a lookup failure. The source goes on connecting in the background.
func (p *Pool) acquire(ctx context.Context, source *pgxpool.Pool) (*pgxpool.Conn, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	giveUp := func(host string) {
		if p.open() > 0 {
			cancel(&net.DNSError{Err: "no answer yet", Name: host, IsTimeout: true})
		}
	}
	conn, err := source.Acquire(context.WithValue(ctx, onSlowLookup{}, giveUp))
	if cause := context.Cause(ctx); err != nil && dns.IsOutage(cause) {
		return nil, cause
	}
	return conn, err
}

// renewEvery closes all connections after each lifetime, plus up to a quarter. It waits while
// lookups fail, because no others could take their place. It returns when the pool closes.
func (p *Pool) renewEvery(lifetime time.Duration) {
	ctx, cancel := context.WithCancel(context.Background())
	p.running.Go(func() {
		<-p.closed
		cancel()
	})
	nextLifetime := func() time.Duration { return lifetime + rand.N(lifetime/4) }
	wait := nextLifetime()
	for {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return
		}
		if p.lookupsFail(ctx) {
			wait = renewalPause
			continue
		}
		p.Reset()
		wait = nextLifetime()
	}
}

// lookupsFail reports whether DNS gives no answer for one of the hosts of the next connection.
func (p *Pool) lookupsFail(ctx context.Context) bool {
	cfg := p.Config()
	conn := cfg.ConnConfig
	if err := cfg.BeforeConnect(ctx, conn); err != nil {
		return false
	}
	hosts := []string{conn.Host}
	for _, fallback := range conn.Fallbacks {
		hosts = append(hosts, fallback.Host)
	}
	for _, host := range hosts {
		if network, _ := pgconn.NetworkAddress(host, 0); network == "unix" {
			continue
		}
		if _, err := conn.LookupFunc(ctx, host); dns.IsOutage(err) {
			return true
		}
	}
	return false
}
