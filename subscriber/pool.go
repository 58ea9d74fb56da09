package subscriber

import (
	"context"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// pool sends commands to any servers, and keeps a connection for each concurrent caller. Unlike a
// subscription, such a connection has no state, so the pool may replace it.
type pool struct {
	cfg Config

	open    context.Context //nolint:containedctx // ends when the pool is closed
	cancel  context.CancelFunc
	waiters sync.WaitGroup

	mu      sync.Mutex
	servers map[string]*pooled // by address
}

// pooled is the state of one address.
type pooled struct {
	idle []*redisConn
	used time.Time
	// silent is set from the timeout of a poll until the next sign of life.
	silent bool

	// busy counts the connections that take has given out.
	busy int
	// changed is closed when one of them returns, or a new one is idle. It is nil if nobody waits.
	changed chan struct{}
	// growing is set while a connection is added.
	growing      bool
	failedToGrow time.Time
}

func (s *pooled) wake() {
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

func newPool(cfg Config) *pool {
	p := &pool{cfg: cfg, servers: make(map[string]*pooled)}
	p.open, p.cancel = context.WithCancel(context.Background())
	return p
}

// with calls f with the state of an address, under the lock.
func (p *pool) with(addr string, f func(*pooled)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.servers[addr] == nil {
		p.servers[addr] = new(pooled)
	}
	f(p.servers[addr])
}

// ask is [redisConn.ask] on any connection to addr. The server may get the commands twice.
func (p *pool) ask(ctx context.Context, addr string, commands ...args) ([]*redis.Cmd, error) {
	return p.askWithin(ctx, addr, p.cfg.ProofTTL, commands...)
}

// askWithin is ask with a timeout for each step: dialing, TLS, the login, writing, and reading. One
// timeout for all steps would never let a new connection reach a distant server.
func (p *pool) askWithin(ctx context.Context, addr string, timeout time.Duration,
	commands ...args) ([]*redis.Cmd, error) {
	conn, err := p.take(ctx, addr)
	if err != nil {
		return nil, err
	}
	if conn != nil {
		conn.timeout = timeout
		replies, err := p.askOn(ctx, conn, commands...)
		p.with(addr, func(s *pooled) { s.busy--; s.wake() })
		if err == nil || isTimeout(err) { // otherwise the server may have closed an idle connection
			return replies, err
		}
	}
	dialing, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err = dialConn(dialing, p.cfg, addr, addr, nil)
	if err != nil {
		return nil, err
	}
	conn.timeout = timeout
	return p.askOn(ctx, conn, commands...)
}

// take returns an idle connection, or nil if there is no connection at all. While all are busy, it
// waits for one of them or for a new one. So a full server still serves all callers.
func (p *pool) take(ctx context.Context, addr string) (conn *redisConn, err error) {
	for {
		var changed chan struct{}
		p.with(addr, func(s *pooled) {
			s.used = time.Now()
			if len(s.idle) > 0 {
				conn, s.idle = s.idle[0], s.idle[1:]
				s.busy++
				return
			}
			if s.busy == 0 {
				return
			}
			if !s.growing && time.Since(s.failedToGrow) > p.cfg.Heartbeat {
				s.growing = true
				p.waiters.Go(func() { p.grow(addr) })
			}
			if s.changed == nil {
				s.changed = make(chan struct{})
			}
			changed = s.changed
		})
		if changed == nil {
			return conn, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// grow adds a connection. A failure leaves the others alone.
func (p *pool) grow(addr string) {
	ctx, cancel := context.WithTimeout(p.open, p.cfg.ProofTTL)
	defer cancel()
	conn, err := dialConn(ctx, p.cfg, addr, addr, nil)
	if err == nil {
		var replies []*redis.Cmd
		if replies, err = conn.ask(ctx, hello()); err == nil && !isForbidden(replies[0].Err()) {
			err = replies[0].Err()
		}
		if err != nil {
			_ = conn.Close()
		}
	}
	p.with(addr, func(s *pooled) {
		s.growing = false
		if err != nil {
			s.failedToGrow = time.Now()
			return
		}
		s.idle = append(s.idle, conn)
		s.wake()
	})
}

// askOn uses a connection, and keeps it if it works. If it does not, the others to the same server
// are suspect too.
func (p *pool) askOn(ctx context.Context, conn *redisConn, commands ...args) ([]*redis.Cmd, error) {
	// After a timeout, the kernel must not deliver these commands late and out of order.
	conn.discardOnClose(true)
	replies, err := conn.ask(ctx, commands...)
	conn.discardOnClose(err != nil)
	p.put(conn)
	if err != nil || redis.IsAuthError(replies[0].Err()) {
		p.drop(func(addr string, _ *pooled) bool { return addr == conn.addr })
	}
	return replies, err
}

// put adds an idle connection.
func (p *pool) put(conn *redisConn) {
	p.with(conn.addr, func(s *pooled) { s.idle = append(s.idle, conn) })
}

func (p *pool) hasIdle(addr string) (has bool) {
	p.with(addr, func(s *pooled) { has = len(s.idle) > 0 })
	return has
}

// answer is the result of a poll at one server.
type answer struct {
	addr    string
	replies []*redis.Cmd
	err     error
}

// pollFunc is [pool.poll] or [pool.insist].
type pollFunc func(ctx context.Context, addrs []string, commands ...args) []answer

// insist asks servers in parallel, and waits for all until ctx ends.
func (p *pool) insist(ctx context.Context, addrs []string, commands ...args) []answer {
	return inParallel(addrs, func(addr string) answer {
		replies, err := p.ask(ctx, addr, commands...)
		return answer{addr, replies, err}
	})
}

// poll asks servers that may be absent, in parallel. A server that does not answer in time delays
// only one poll. Later ones leave it out until it answers a call in the background. Dead servers
// can stay on the lists of Redis for months, and must not slow down each fence.
func (p *pool) poll(ctx context.Context, addrs []string, commands ...args) []answer {
	p.drop(func(_ string, s *pooled) bool { return p.isUnused(s) })
	brief, cancel := context.WithTimeout(ctx, p.cfg.patience())
	defer cancel()
	return inParallel(addrs, func(addr string) answer {
		var silent bool
		if p.with(addr, func(s *pooled) { silent, s.used = s.silent, time.Now() }); silent {
			return answer{addr: addr, err: os.ErrDeadlineExceeded}
		}
		replies, err := p.ask(brief, addr, commands...)
		if isTimeout(err) && ctx.Err() == nil {
			if p.with(addr, func(s *pooled) { silent, s.silent = s.silent, true }); !silent {
				p.waiters.Go(func() { p.await(addr) })
			}
		}
		return answer{addr, replies, err}
	})
}

// patience is the time in which a server that may be absent must answer: a quarter of the time that
// a beat may take. By default, that is half a heartbeat.
func (c Config) patience() time.Duration { return (c.ProofTTL - c.Heartbeat) / 4 }

func (p *pool) isUnused(s *pooled) bool { return time.Since(s.used) > 10*p.cfg.ProofTTL }

// await keeps a call to a silent server under way, until one ends without a timeout or nobody polls
// the server anymore.
func (p *pool) await(addr string) {
	for silent := true; silent; {
		brief, cancel := context.WithTimeout(p.open, p.cfg.patience())
		conn, err := dialConn(brief, p.cfg, addr, addr, nil)
		cancel()
		if err == nil {
			ctx, cancel := context.WithTimeout(p.open, p.cfg.Heartbeat+p.cfg.patience())
			_, err = p.askOn(ctx, conn, hello())
			cancel()
		}
		p.with(addr, func(s *pooled) {
			silent = isTimeout(err) && !p.isUnused(s)
			s.silent = silent
		})
	}
}

// drop closes the idle connections of the selected servers.
func (p *pool) drop(selects func(addr string, s *pooled) bool) {
	var conns []*redisConn
	p.mu.Lock()
	for addr, s := range p.servers {
		if selects(addr, s) {
			conns, s.idle = append(conns, s.idle...), nil
			if !s.silent && s.busy == 0 && p.isUnused(s) {
				delete(p.servers, addr)
			}
		}
	}
	p.mu.Unlock()
	for _, conn := range conns {
		_ = conn.Close()
	}
}

func (p *pool) dropAll() { p.drop(func(string, *pooled) bool { return true }) }

// close ends all connections and goroutines. No call may be running.
func (p *pool) close() {
	p.cancel()
	p.waiters.Wait()
	p.dropAll()
}

// inParallel returns the results of f for all inputs. The first runs in the caller's goroutine.
func inParallel[In, Out any](inputs []In, f func(In) Out) []Out {
	results := make([]Out, len(inputs))
	var wg sync.WaitGroup
	for i := 1; i < len(inputs); i++ {
		wg.Go(func() { results[i] = f(inputs[i]) })
	}
	if len(inputs) > 0 {
		results[0] = f(inputs[0])
	}
	wg.Wait()
	return results
}

// summarize joins errors in one line. It names at most three.
func summarize(errs []error) error {
	var all error
	for i, err := range errs {
		switch i {
		case 0:
			all = err
		case 3:
			return fmt.Errorf("%w; and %d more", all, len(errs)-i)
		default:
			all = fmt.Errorf("%w; %w", all, err)
		}
	}
	return all
}
