package cache

import (
	"bytes"
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache/internal/demand"
)

// simOrigin adds a random latency before and after each read.
type simOrigin struct {
	*fakeOrigin
	isCached bool

	mu          sync.Mutex
	rnd         *rand.Rand
	jammedUntil time.Time
	failedAt    time.Time
}

var latencies = []time.Duration{
	0, 0, time.Millisecond, 20 * time.Millisecond, 100 * time.Millisecond, 300 * time.Millisecond,
	2 * time.Second,
}

func (o *simOrigin) sleep() {
	if o.rnd == nil {
		return
	}
	o.mu.Lock()
	d := latencies[o.rnd.IntN(len(latencies))]
	o.mu.Unlock()
	time.Sleep(d)
}

// admit lets a background read wait during a jam, as a guard with a long queue does.
func (o *simOrigin) admit(ctx context.Context) error {
	o.mu.Lock()
	left := time.Until(o.jammedUntil)
	o.mu.Unlock()
	d := demand.From(ctx)
	p, raised := d.Priority()
	if left <= 0 || p >= demand.Item {
		d.Sent()
		return nil
	}
	d.Queued()
	select {
	case <-time.After(left):
	case <-raised:
	case <-ctx.Done():
		return &FaultError{Reason: "canceled", Err: ctx.Err(), NotSent: true}
	}
	d.Sent()
	return nil
}

func (o *simOrigin) jam(d time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.jammedUntil = time.Now().Add(d)
}

func (o *simOrigin) Get(ctx context.Context, tenant string, k *Kind,
	key, etag string) (Document, error) {
	if err := o.admit(ctx); err != nil {
		return Document{}, err
	}
	if tenant == neighborName {
		time.Sleep(time.Second)
		return doc("1", 0), nil
	}
	o.sleep()
	defer o.sleep()
	d, err := o.fakeOrigin.Get(ctx, tenant, k, key, etag)
	if isOutage(err) {
		o.mu.Lock()
		o.failedAt = time.Now()
		o.mu.Unlock()
	}
	d.Value = valueFor(k, d.Value)
	return d, err
}

func (o *simOrigin) List(ctx context.Context, tenant string, k *Kind, etag string,
	page func([]Document) error) (string, error) {
	if err := o.admit(ctx); err != nil {
		return "", err
	}
	if tenant == neighborName {
		time.Sleep(3 * time.Second)
		return "", errOutage
	}
	o.sleep()
	return o.fakeOrigin.List(ctx, tenant, k, etag, func(docs []Document) error {
		o.sleep()
		for i := range docs {
			docs[i].Value = valueFor(k, docs[i].Value)
		}
		return page(docs)
	})
}

// valueFor returns a value as a kind defines it: with an apostrophe for each change of the kind.
func valueFor(k *Kind, value []byte) []byte {
	if len(value) == 0 {
		return value
	}
	return append(bytes.Clone(value), strings.Repeat("'", int(k.Definition))...)
}

// replicate shows a commit at the origin after its lag, in the order of the commits.
func (n *simNode) replicate(h *item, c *commit) {
	if n.lag == 0 {
		n.putDocument(h, c)
		return
	}
	n.running.Go(func() {
		time.Sleep(n.lag)
		n.putDocument(h, c)
	})
	time.Sleep(time.Microsecond)
}

// cachedOrigin is an HTTP cache that ignores the wishes of requests, as Varnish does.
type cachedOrigin struct {
	Origin
	ttl time.Duration

	mu        sync.Mutex
	responses map[itemName]cachedResponse
}

type cachedResponse struct {
	at   time.Time
	docs []Document
	etag string
	err  error
}

func behindCache(ttl time.Duration) func(*Config) {
	return func(c *Config) {
		c.MaxLag = testMaxLag
		c.Origin = &cachedOrigin{Origin: c.Origin, ttl: ttl, responses: map[itemName]cachedResponse{}}
	}
}

// respond returns a response and its age, rounded as the reader of the origin does.
func (o *cachedOrigin) respond(name itemName, etag string,
	fetch func(*cachedResponse)) (r cachedResponse, age time.Duration) {
	o.mu.Lock()
	r = o.responses[name]
	o.mu.Unlock()
	if age = time.Since(r.at); age >= o.ttl {
		r, age = cachedResponse{at: time.Now()}, 0
		if fetch(&r); r.err == nil || errors.Is(r.err, ErrAbsent) {
			o.mu.Lock()
			o.responses[name] = r
			o.mu.Unlock()
		}
	}
	if age = age.Truncate(time.Second); age > 0 {
		age += time.Second
	}
	if etag != "" && etag == r.etag {
		r.err = ErrNotModified
	}
	return r, age
}

func (o *cachedOrigin) Get(ctx context.Context, tenant string, k *Kind,
	key, etag string) (Document, error) {
	r, age := o.respond(itemName{tenant + k.Name, key}, etag, func(r *cachedResponse) {
		d, err := o.Origin.Get(ctx, tenant, k, key, "")
		r.docs, r.etag, r.err = []Document{d}, d.ETag, err
	})
	d := r.docs[0]
	d.Age = age
	return d, r.err
}

func (o *cachedOrigin) ListPages(ctx context.Context, tenant string, k *Kind, etag string,
	page func([]Document, time.Duration) error) (ListResult, error) {
	r, age := o.respond(itemName{kind: tenant + k.Name}, etag, func(r *cachedResponse) {
		r.etag, r.err = o.List(ctx, tenant, k, "", func(docs []Document) error {
			r.docs = docs
			return nil
		})
	})
	if r.err == nil {
		r.err = page(r.docs, age)
	}
	return ListResult{ETag: r.etag, Age: age, PageSize: math.MaxInt}, r.err
}
