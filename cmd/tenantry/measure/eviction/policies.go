package main

import (
	"container/list"
	"context"
	"strconv"
	"time"

	"github.com/maypok86/otter/v2"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/cachetest"
)

// policy is a cache of limited bytes. read returns whether the item was in it, and keeps the item
// if the policy wants to.
type policy interface{ read(item uint64) (hit bool) }

// policies are the compared policies by name. The first is Tenantry's own.
var policies = []struct {
	name string
	new  func(bytes int) policy
}{
	{"Tenantry", newTenantry},
	{"otter v2", newOtter},
	{"LRU", newLRU},
	{"S3-FIFO", newS3FIFO},
}

// overhead is the size of an entry of otter v2 beyond its key and value. All policies pay it.
const overhead = 118

// valueSize returns the size of an item's value, from 100 to 1,000 bytes.
func valueSize(item uint64) int { return 100 + int(item*0x9e3779b97f4a7c15>>32%901) }

func weight(item uint64) int { return overhead + valueSize(item) }

// tenantry is a tenant of a real cache. The origin has every item. The budget is for entries, so
// the fixed size of a tenant comes on top, as in the other policies.
type tenantry struct {
	tenant *cache.Tenant
	kind   *cache.Kind
}

func newTenantry(bytes int) policy {
	var fixed int64
	kind := &cache.Kind{Name: "item", Class: cache.Reference, TTL: 1000 * time.Hour}
	c := cachetest.New(cache.Config{
		Kinds: []*cache.Kind{kind}, Origin: source{}, ProofTTL: 1000 * time.Hour,
		TenantBytes: func(string) int64 { return int64(bytes) + fixed },
	})
	bus := c.NewBusState()
	t := c.NewTenant("acme", bus)
	fixed = t.Bytes()
	bus.Prove(time.Now())
	t.BeginGeneration()
	return &tenantry{t, kind}
}

func (t *tenantry) read(item uint64) bool {
	key := strconv.FormatUint(item, 36)
	a, err := t.tenant.Read(context.Background(), t.kind, key, cache.ReadOptions{})
	if err != nil {
		panic(err)
	}
	return a.Source == cache.SourceMemory
}

// source is an origin that has a value for each item.
type source struct{ cache.Origin }

var zeros [1001]byte

func (source) Get(_ context.Context, _ string, _ *cache.Kind, key,
	_ string) (cache.Document, error) {
	item, err := strconv.ParseUint(key, 36, 64)
	return cache.Document{Value: zeros[:valueSize(item)-len(key)]}, err
}

// otterCache is W-TinyLFU with an adaptive window.
type otterCache struct{ *otter.Cache[uint64, struct{}] }

func newOtter(bytes int) policy {
	return otterCache{otter.Must(&otter.Options[uint64, struct{}]{
		MaximumWeight: uint64(bytes),
		Weigher:       func(item uint64, _ struct{}) uint32 { return uint32(weight(item)) },
		Executor:      func(f func()) { f() },
	})}
}

func (c otterCache) read(item uint64) bool {
	if _, ok := c.GetIfPresent(item); ok {
		return true
	}
	c.Set(item, struct{}{})
	return false
}

type lru struct {
	free  int
	order *list.List // the most recently used item first
	items map[uint64]*list.Element
}

func newLRU(bytes int) policy {
	return &lru{free: bytes, order: list.New(), items: make(map[uint64]*list.Element)}
}

func (c *lru) read(item uint64) bool {
	if e := c.items[item]; e != nil {
		c.order.MoveToFront(e)
		return true
	}
	c.items[item] = c.order.PushFront(item)
	for c.free -= weight(item); c.free < 0; {
		victim := c.order.Remove(c.order.Back()).(uint64)
		delete(c.items, victim)
		c.free += weight(victim)
	}
	return false
}

// s3fifo is the algorithm of "FIFO queues are all you need for cache eviction" (SOSP 2023).
type s3fifo struct {
	small, main queue
	ghosts      queue // items that left small, without their values
	items       map[uint64]*s3item
}

type s3item struct {
	reads   int // at most 3
	isGhost bool
}

// queue holds items, oldest first.
type queue struct {
	items       []uint64
	bytes, size int // size is the most bytes
}

func (q *queue) push(item uint64) { q.items, q.bytes = append(q.items, item), q.bytes+weight(item) }

func (q *queue) pop() (item uint64) {
	item, q.items = q.items[0], q.items[1:]
	q.bytes -= weight(item)
	return item
}

func newS3FIFO(bytes int) policy {
	small := queue{size: bytes / 10}
	main := queue{size: bytes - small.size}
	return &s3fifo{small, main, queue{size: main.size}, make(map[uint64]*s3item)}
}

func (c *s3fifo) read(item uint64) bool {
	known := c.items[item]
	switch {
	case known == nil:
		c.items[item] = &s3item{}
		c.small.push(item)
	case known.isGhost:
		known.isGhost = false
		c.main.push(item)
	default:
		known.reads = min(known.reads+1, 3)
		return true
	}
	for c.small.bytes+c.main.bytes > c.small.size+c.main.size {
		if c.small.bytes > c.small.size || len(c.main.items) == 0 {
			c.evictSmall()
		} else {
			c.evictMain()
		}
	}
	return false
}

func (c *s3fifo) evictSmall() {
	victim := c.small.pop()
	known := c.items[victim]
	if known.reads > 1 {
		known.reads = 0
		c.main.push(victim)
		return
	}
	known.reads, known.isGhost = 0, true
	c.ghosts.push(victim)
	for c.ghosts.bytes > c.ghosts.size {
		if old := c.ghosts.pop(); c.items[old] != nil && c.items[old].isGhost {
			delete(c.items, old)
		}
	}
}

func (c *s3fifo) evictMain() {
	for {
		victim := c.main.pop()
		known := c.items[victim]
		if known.reads == 0 {
			delete(c.items, victim)
			return
		}
		known.reads--
		c.main.push(victim)
	}
}
