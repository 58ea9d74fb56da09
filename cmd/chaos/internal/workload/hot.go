package workload

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

const (
	// hotReaders is the number of concurrent hot reads.
	hotReaders = 18
	// pipelineSize is the number of commands in a pipeline, and mgetSize the number of keys of MGET.
	pipelineSize, mgetSize = 8, 4
)

// runHotReader reads all entries of a few tenants so often that nodes answer from their hot caches.
// Near caches read the same tenants, so a hot cache that answers them breaks their promise.
func (r *Readers) runHotReader(ctx context.Context, n int, random *rand.Rand,
	entries map[string][]int32) {
	protocols := []history.Protocol{
		history.REST, history.Connect, history.GRPC, history.Batch, history.RESP, history.RESP,
	}
	hot := *r
	hot.Tenant = r.CopiedTenant
	one := hot.newDecider(protocols[n%len(protocols)], random, entries)
	defer one.close()
	one.hot = true

	send := one.readEntries
	if one.protocol == history.RESP {
		send = one.readOverRedis
	}
	one.run(ctx, r.HotReads/hotReaders, send)
}

// routeOf returns the path of a user or a role under /api, and "" for other kinds.
func routeOf(kind, key string) string {
	switch kind {
	case "user":
		return "/api/users/" + key
	case "user-status":
		return "/api/users/" + key + "/status"
	case "role":
		return "/api/roles/" + key + "/permissions"
	}
	return ""
}

// redisRead is a command of the Redis protocol, with the entries that it reads.
type redisRead struct {
	command *redis.Cmd
	entries []int32
}

// readOverRedis sends one command, or a pipeline for several tenants. Its connection has no
// CLIENT TRACKING.
func (r *decider) readOverRedis(ctx context.Context, node *testbed.Node, tenant string) {
	to := r.loginAt(node)
	pipeline := r.redisClient(to).Pipeline()
	sent := []redisRead{r.addRedisRead(ctx, pipeline, tenant)}
	if r.rand.IntN(4) == 0 {
		for len(sent) < pipelineSize {
			sent = append(sent, r.addRedisRead(ctx, pipeline, r.Tenant(r.rand)))
		}
	}
	_, firstErr := pipeline.Exec(ctx)
	done := r.Log.Now()

	for _, one := range sent {
		reply, err := one.command.Result()
		if reply == nil && err == nil { // the node has refused the connection
			err = firstErr
		}
		if err != nil && !errors.Is(err, redis.Nil) {
			q := r.newRead(r.firstToFail(one.entries), false)
			q.Done = done
			q.Result = resultOfRedis(err)
			q.Error = r.Log.AddError(err.Error())
			r.reads = append(r.reads, q)
			r.disconnect(to)
			continue
		}
		replies, isList := reply.([]any)
		if !isList {
			replies = []any{reply}
		}
		for i, entry := range one.entries {
			q := r.newRead(entry, false)
			q.Done = done
			q.Result = history.Malformed
			if len(replies) == len(one.entries) {
				r.setRedisReply(&q, replies[i])
			}
			r.reads = append(r.reads, q)
		}
	}
}

// firstToFail returns the entry with the shortest max_stale. MGET fails if one key does, and does
// not name it. So the failure counts for the entry that a fault explains best.
func (r *reader) firstToFail(entries []int32) int32 {
	maxStale := func(entry int32) time.Duration {
		return r.Log.Kinds[r.Log.Entries[entry].Kind].MaxStale
	}
	return slices.MinFunc(entries, func(a, b int32) int {
		return cmp.Compare(maxStale(a), maxStale(b))
	})
}

// addRedisRead adds GET, TENANTRY.GET, or MGET for entries of a tenant to a pipeline.
func (r *decider) addRedisRead(ctx context.Context, pipeline redis.Pipeliner,
	tenant string) redisRead {
	commands := []string{"GET", "TENANTRY.GET", "MGET"}
	name := commands[r.rand.IntN(len(commands))]
	keys := 1
	if name == "MGET" {
		keys = mgetSize
	}
	all := r.entries[tenant]
	args := []any{name}
	var entries []int32
	for range keys {
		entry := all[r.rand.IntN(len(all))]
		entries = append(entries, entry)
		args = append(args, r.nameOf(tenant, entry))
	}
	return redisRead{pipeline.Do(ctx, args...), entries}
}
