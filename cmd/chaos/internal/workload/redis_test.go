package workload_test

import (
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/handlertest"
	"github.com/tenantry/tenantry/rpc/resp"
	"github.com/tenantry/tenantry/rpc/rpctest"
)

// The checker takes each copy for FRESH. These tests show that the real libraries keep no others.

// serveNotFresh serves the fresh entry 123:role:b, and the named ones that are not fresh, or that
// are fresh only at the moment of the read.
func serveNotFresh(t *testing.T) (address string, names []string) {
	node := rpctest.NewNode(t)
	node.Set("123", "role", "b", cache.Answer{Value: []byte("2"), TTL: time.Hour})
	for key, a := range map[string]cache.Answer{
		"provisional":         {State: cache.Provisional, Value: []byte("1")},
		"provisional-absence": {State: cache.Provisional, Absent: true},
		"unproven":            {State: cache.Fresh, Value: []byte("1")},
		"unproven-absence":    {State: cache.Fresh, Absent: true},
	} {
		node.Set("123", "role", key, a)
		names = append(names, "123:role:"+key)
	}
	// A stale role would be an error.
	node.Set("123", "user", "stale", cache.Answer{State: cache.Stale, Value: []byte("1")})
	node.Set("123", "user", "stale-absence", cache.Answer{State: cache.Stale, Absent: true})
	names = append(names, "123:user:stale", "123:user:stale-absence")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	cfg := handlertest.Config(node, "n1")
	cfg.ProofTTL = time.Hour // a busy machine loses no proof
	handler := rpc.NewHandler(cfg)
	var running sync.WaitGroup
	running.Go(func() { _ = resp.New(l, handler.Redis(), nil).Run(t.Context()) })
	t.Cleanup(running.Wait)

	// Clients may keep values once the node follows the tenant.
	c := redis.NewClient(&redis.Options{
		Addr: l.Addr().String(), ReadTimeout: time.Minute,
		ClientSideCacheConfig: new(redis.ClientSideCacheConfig),
	})
	t.Cleanup(func() { _ = c.Close() })
	for c.CSCStats().Hits == 0 {
		if err := c.Get(t.Context(), "123:role:b").Err(); err != nil {
			t.Fatal(err)
		}
	}
	return l.Addr().String(), names
}

func TestGoRedisKeepsOnlyFreshAnswers(t *testing.T) {
	address, names := serveNotFresh(t)
	c := redis.NewClient(&redis.Options{
		Addr: address, ReadTimeout: time.Minute,
		// As on a busy machine, go-redis is late to look for invalidations.
		ClientSideCacheConfig: &redis.ClientSideCacheConfig{DrainInterval: time.Hour},
	})
	defer c.Close()
	for command, read := range map[string]func(name string) error{
		"GET":    func(name string) error { return c.Get(t.Context(), name).Err() },
		"MGET":   func(name string) error { return c.MGet(t.Context(), "123:role:b", name).Err() },
		"EXISTS": func(name string) error { return c.Exists(t.Context(), name).Err() },
		"STRLEN": func(name string) error { return c.StrLen(t.Context(), name).Err() },
	} {
		keeps := func(name string) bool {
			hits := c.CSCStats().Hits
			for range 2 {
				if err := read(name); err != nil && !errors.Is(err, redis.Nil) {
					t.Fatal(err)
				}
			}
			return c.CSCStats().Hits > hits
		}
		if !keeps("123:role:b") {
			t.Errorf("%s: no copy of a fresh value", command)
		}
		for _, name := range names {
			if keeps(name) {
				t.Errorf("%s %s: a copy answered", command, name)
			}
		}
	}
}

// rueidis ignores an invalidation ahead of the reply. Its copy must have expired on arrival.
func TestRueidisKeepsOnlyFreshAnswers(t *testing.T) {
	address, names := serveNotFresh(t)
	c, err := rueidis.NewClient(rueidis.ClientOption{
		InitAddress: []string{address}, ForceSingleClient: true,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	keeps := func(name string) bool {
		res := c.DoCache(t.Context(), c.B().Get().Key(name).Cache(), time.Hour)
		if err := res.Error(); err != nil && !rueidis.IsRedisNil(err) {
			t.Fatal(err)
		}
		return res.CachePTTL() > 0
	}
	if !keeps("123:role:b") {
		t.Error("no copy of a fresh value")
	}
	for _, name := range names {
		if keeps(name) {
			t.Errorf("%s: the copy has time to live", name)
		}
	}
}
