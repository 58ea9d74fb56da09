package origin

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache/dns"
)

const (
	// lookupPause is the time after a failed lookup in which a pool with connections starts no other.
	lookupPause = 250 * time.Millisecond
	// lookupMemory is how long a failed lookup counts if no other follows. A node that is in use
	// renews its pool within that time.
	lookupMemory = maxPoolAge
)

// dialer opens connections, and knows whether lookups fail.
type dialer struct {
	connect func(ctx context.Context, network, address string) (net.Conn, error)
	timeout time.Duration // of a read

	mu       sync.Mutex
	failure  error // of the last lookup; nil: it got an answer
	failedAt time.Time
}

func (d *dialer) dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := d.connect(ctx, "tcp", address)
	if errors.Is(ctx.Err(), context.Canceled) { // proves nothing about DNS
		return conn, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failure = nil
	if dns.IsOutage(err) {
		d.failure = err
		d.failedAt = time.Now()
	}
	return conn, err
}

// lookupError returns the error of the last lookup while lookups fail, or nil.
func (d *dialer) lookupError() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Since(d.failedAt) > lookupMemory {
		return nil
	}
	return d.failure
}

// pause returns the rest of lookupPause, or 0.
func (d *dialer) pause() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.failure == nil {
		return 0
	}
	return max(0, lookupPause-time.Since(d.failedAt))
}
