package testbed

import (
	"context"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/tenantry/tenantry/cmd/chaos/internal/proxy"
	"github.com/tenantry/tenantry/cmd/internal/nodetest"
)

// redisServer is a redis-server process with a client.
type redisServer struct {
	program nodetest.Program
	at      string // host:port
	client  *redis.Client
}

func (s *redisServer) close() {
	s.program.Kill()
	_ = s.client.Close()
}

// startServer starts a redis-server on a free port.
func (c *Cluster) startServer(ctx context.Context, name string, args ...string) (*redisServer,
	error) {
	s, err := c.newServer(name, args)
	if err != nil {
		return nil, err
	}
	if err := s.run(ctx); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// run starts the process and waits until it listens.
func (s *redisServer) run(ctx context.Context) error { return serve(ctx, &s.program, s.at) }

// newServer returns a server that does not run yet.
func (c *Cluster) newServer(name string, args []string) (*redisServer, error) {
	at, err := c.ports.Reserve()
	if err != nil {
		return nil, err
	}
	path, err := exec.LookPath(c.cfg.RedisServer)
	if err == nil {
		path, err = filepath.Abs(path)
	}
	if err != nil {
		return nil, err
	}
	host, port, _ := strings.Cut(at, ":")
	args = slices.Concat(args, []string{"--bind", host}, c.Secrets.redisArguments(port))
	s := &redisServer{at: at}
	c.prepare(&s.program, name, path, args...)
	// Publishers wait for their acknowledgment as long as it takes.
	options := &redis.Options{
		Addr: s.at, MaxRetries: -1, DialerRetries: 1, ReadTimeout: time.Minute,
		WriteTimeout: time.Minute, ContextTimeoutEnabled: true, PoolSize: 64, PoolTimeout: time.Minute,
	}
	if c.cfg.MutualTLS {
		options.Password, options.TLSConfig = redisPassword, c.Secrets.redisTLS()
	}
	s.client = redis.NewClient(options)
	return s, nil
}

// outputBuffer limits how far a subscriber may fall behind before Redis disconnects it. It is
// below the default, so that a flood reaches it.
const outputBuffer = "pubsub 2mb 1mb 2"

// withoutFiles are the arguments of a server that stores nothing.
func withoutFiles(more ...string) []string {
	return append([]string{"--save", "", "--appendonly", "no"}, more...)
}

func (c *Cluster) startRedis(ctx context.Context) (err error) {
	if c.cfg.Redis == NoRedis {
		return nil
	}
	c.expectSubscribers()
	if c.cfg.Redis != Standalone {
		return c.startBus(ctx)
	}
	c.redis, err = c.startServer(ctx, "redis",
		withoutFiles("--client-output-buffer-limit", outputBuffer)...)
	if err == nil {
		c.Redis = c.redis.client
		c.publishers.Store(c.redis)
	}
	return err
}

// Publish publishes a message at the server that publishers use now. It returns when the server has
// acknowledged it.
func (c *Cluster) Publish(ctx context.Context, channel, message string) error {
	if c.Bus != nil {
		return c.Bus.publish(ctx, channel, message)
	}
	return c.publishers.Load().client.Publish(ctx, channel, message).Err()
}

// Subscribers returns the number of subscribers of each channel.
func (c *Cluster) Subscribers(ctx context.Context, channels []string) (map[string]int64, error) {
	if c.Bus != nil {
		return c.Bus.subscribers(ctx, channels)
	}
	const perCommand = 10_000 // more would delay the heartbeats
	all := make(map[string]int64, len(channels))
	for some := range slices.Chunk(channels, perCommand) {
		counts, err := c.Redis.PubSubNumSub(ctx, some...).Result()
		if err != nil {
			return nil, err
		}
		maps.Copy(all, counts)
	}
	return all, nil
}

// StopRedis kills Redis. The returned function starts it again.
func (c *Cluster) StopRedis(ctx context.Context) (start func() error) {
	c.redis.program.Kill()
	up := c.log.RedisDown()
	return func() error {
		up()
		return c.redis.run(ctx)
	}
}

// FreezeRedis stops the execution of Redis. The returned function continues it.
func (c *Cluster) FreezeRedis() (thaw func()) {
	c.redis.program.Signal(syscall.SIGSTOP)
	up := c.log.RedisDown()
	return func() {
		up()
		c.redis.program.Signal(syscall.SIGCONT)
	}
}

// StartWrongServer starts a server that is not the bus. In turn, it is a sentinel, a replica
// without a master, and a server that knows neither HELLO nor PUBLISH, like an old sentinel.
func (c *Cluster) StartWrongServer(ctx context.Context) (at string, stop func(), err error) {
	host, port, _ := strings.Cut(c.redis.at, ":")
	if err := c.write("sentinel.conf", fmt.Sprintf("sentinel monitor main %s %s 1\n", host,
		port)); err != nil {
		return "", nil, err
	}
	types := [][]string{
		{filepath.Join(c.cfg.Dir, "sentinel.conf"), "--sentinel"},
		withoutFiles("--replicaof", "127.0.0.1", "1"),
		withoutFiles("--rename-command", "HELLO", "", "--rename-command", "PUBLISH", ""),
	}
	c.wrongServers++
	s, err := c.startServer(ctx, "wrong-server", types[c.wrongServers%len(types)]...)
	if err != nil {
		return "", nil, err
	}
	return s.at, s.close, nil
}

// DemoteRedis makes Redis a replica of a new master, which publishers use from now on. The replica
// cannot connect to it. Every other time it can, but then the connection freezes. The returned
// function ends the new master and restores the old one.
func (c *Cluster) DemoteRedis(ctx context.Context) (promote func() error, err error) {
	next, err := c.startServer(ctx, "new-master", withoutFiles("--repl-diskless-sync-delay", "0")...)
	if err != nil {
		return nil, err
	}
	link, err := proxy.Start(next.at)
	if err != nil {
		next.close()
		return nil, err
	}
	c.demotions++
	linked := c.demotions%2 == 0
	link.Set(proxy.Fault{Disconnect: !linked})
	follow := func(host, port string) error {
		return Retry(ctx, func() error { return c.Redis.ReplicaOf(ctx, host, port).Err() })
	}
	host, port, _ := strings.Cut(link.Addr(), ":")
	err = follow(host, port)
	c.publishers.Store(next)
	if linked {
		c.awaitReplication(ctx)
		link.Set(proxy.Fault{FreezeUp: true, FreezeDown: true})
	}
	return func() error {
		// First the publishers must return. The end of the new master ends what they send to it.
		c.publishers.Store(c.redis)
		next.close()
		link.Close()
		return follow("NO", "ONE")
	}, err
}

// awaitReplication returns when Redis has copied the data of its master, or after two seconds.
func (c *Cluster) awaitReplication(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	for {
		info, _ := c.Redis.Info(ctx, "replication").Result()
		if strings.Contains(info, "master_link_status:up") || !Sleep(ctx, pollInterval) {
			return
		}
	}
}

// Retry retries an action until it succeeds or ctx ends. After many failures the Redis client does
// not dial for a second, even if Redis runs again.
func Retry(ctx context.Context, do func() error) (err error) {
	const tries, interval = 100, 50 * time.Millisecond
	for range tries {
		if err = do(); err == nil || !Sleep(ctx, interval) {
			return nil
		}
	}
	return err
}
