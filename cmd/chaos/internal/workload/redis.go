package workload

import (
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

// The near caches of Redis clients. A GET does not say how fresh its value is, so only the reads of
// copies count.

// redisConnectTimeout is short, so that few reads wait for a node that is down.
const redisConnectTimeout = 500 * time.Millisecond

// nameOf returns the key of an entry in the Redis protocol.
func (r *reader) nameOf(tenant string, entry int32) string {
	e := &r.Log.Entries[entry]
	return tenant + ":" + r.Log.Kinds[e.Kind].Name + ":" + e.Key
}

func (r *copyReader) readOf(entry int32, value string, absent bool) (q history.Read) {
	q.Entry, q.Result = entry, history.Absent
	if !absent {
		r.Origin.SetValue(&q, []byte(value))
	}
	return q
}

type goRedis struct {
	*copyReader
	client *redis.Client
}

func newGoRedis(r *copyReader) *goRedis {
	return &goRedis{copyReader: r, client: redis.NewClient(&redis.Options{
		Addr: r.home.RESP, DialTimeout: redisConnectTimeout, ReadTimeout: readTimeout, MaxRetries: -1,
		PoolSize: 1, TLSConfig: r.Cluster.ClientTLS(), Password: r.Cluster.Secrets.Identity().Token,
		ClientSideCacheConfig: &redis.ClientSideCacheConfig{MaxStaleness: history.GoRedisMaxStaleness},
	})}
}

// read reads again at once after a miss. A copy of a value that was not fresh would last only until
// go-redis looks for invalidations.
func (c *goRedis) read(ctx context.Context, tenant string,
	entry int32) (q history.Read, copied bool) {
	for range 2 {
		hits := c.client.CSCStats().Hits
		value, err := c.client.Get(ctx, c.nameOf(tenant, entry)).Result()
		absent := errors.Is(err, redis.Nil)
		if err != nil && !absent {
			break
		}
		if c.client.CSCStats().Hits > hits {
			return c.readOf(entry, value, absent), true
		}
	}
	return q, false
}

func (c *goRedis) follow(context.Context, string) (stop func()) { return func() {} }

func (c *goRedis) close() { _ = c.client.Close() }

type rueidisCache struct {
	*copyReader
	client rueidis.Client // nil until it has connected
}

func (c *rueidisCache) connect() (err error) {
	o := rueidis.ClientOption{
		InitAddress: []string{c.home.RESP}, ForceSingleClient: true, DisableRetry: true,
		ConnWriteTimeout: history.RueidisTimeout, ReadBufferEachConn: 1 << 14,
		WriteBufferEachConn: 1 << 14, PipelineMultiplex: -1, // one connection, also for PING
		TLSConfig: c.Cluster.ClientTLS(), Password: c.Cluster.Secrets.Identity().Token,
	}
	o.Dialer.Timeout, o.Dialer.KeepAlive = redisConnectTimeout, history.RueidisInterval
	c.client, err = rueidis.NewClient(o)
	return err
}

func (c *rueidisCache) read(ctx context.Context, tenant string,
	entry int32) (q history.Read, copied bool) {
	if c.client == nil && c.connect() != nil {
		return q, false
	}
	const ttl = time.Hour        // the node knows a shorter one
	braces := "{" + tenant + "}" // so that MGET has one slot
	command := c.client.B().Get().Key(c.nameOf(braces, entry)).Cache()
	res := c.client.DoCache(ctx, command, ttl)
	if !res.IsCacheHit() { // read what else is missing, too
		var names []string
		for _, other := range c.entriesOf(tenant) {
			names = append(names, c.nameOf(braces, other))
		}
		c.client.DoCache(ctx, c.client.B().Mget().Key(names...).Cache(), ttl)
		// An entry may stop being fresh between PTTL and GET. Its copy must go before the next reply.
		c.client.Do(ctx, c.client.B().Ping().Build())
	}
	value, err := res.ToString()
	absent := rueidis.IsRedisNil(err)
	if err != nil && !absent {
		return q, false
	}
	return c.readOf(entry, value, absent), res.IsCacheHit()
}

func (c *rueidisCache) follow(context.Context, string) (stop func()) { return func() {} }

func (c *rueidisCache) close() {
	if c.client != nil {
		c.client.Close()
	}
}
