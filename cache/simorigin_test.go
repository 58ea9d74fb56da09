package cache

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache/internal/demand"
	"github.com/tenantry/tenantry/cache/wakeup"
)

// simOrigin adds a random latency before and after each read.
type simOrigin struct {
	*fakeOrigin
	isCached bool

	mu         sync.Mutex
	rnd        *rand.Rand
	isPunctual bool
	failedAt   time.Time
}

var latencies = []time.Duration{
	0, 0, time.Millisecond, 20 * time.Millisecond, 100 * time.Millisecond, 300 * time.Millisecond,
	2 * time.Second,
}

func (o *simOrigin) sleep(ctx context.Context) {
	if o.rnd == nil {
		return
	}
	o.mu.Lock()
	d := latencies[o.rnd.IntN(len(latencies))]
	if o.isPunctual {
		d = min(d, requestTimeout/3)
	}
	o.mu.Unlock()
	wakeup.Sleep(ctx, d)
}

// endTimeouts lets all further reads end in time.
func (o *simOrigin) endTimeouts() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.isPunctual = true
}

func (o *simOrigin) Item(ctx context.Context, tenant string, k *Kind,
	key, etag string) (Document, error) {
	if strings.HasPrefix(tenant, neighborName) {
		wakeup.Sleep(ctx, time.Second)
		return doc("1", 0), nil
	}
	o.sleep(ctx)
	d, err := o.fakeOrigin.Item(ctx, tenant, k, key, etag)
	o.sleep(ctx)
	if isOutage(err) || ctx.Err() != nil {
		o.mu.Lock()
		o.failedAt = time.Now()
		o.mu.Unlock()
	}
	d.Value = valueFor(k, d.Value)
	return d, err
}

func (o *simOrigin) Items(ctx context.Context, tenant string, k *Kind,
	after, etag string) ([]Document, ListResult, error) {
	if strings.HasPrefix(tenant, neighborName) {
		wakeup.Sleep(ctx, 3*time.Second)
		return nil, ListResult{}, errOutage
	}
	o.sleep(ctx)
	docs, list, err := o.fakeOrigin.Items(ctx, tenant, k, after, etag)
	o.sleep(ctx)
	for i := range docs {
		docs[i].Value = valueFor(k, docs[i].Value)
	}
	return docs, list, err
}

// jammer holds up the reads in the background before they reach the guard, for as long as a test
// wants. A real queue would get that long only with thousands of other reads.
type jammer struct {
	Origin

	mu      sync.Mutex
	until   time.Time
	refusal error
}

func (j *jammer) wrap(c *Config) {
	j.Origin = c.Origin
	c.Origin = j
}

func (j *jammer) jam(d time.Duration) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.until = time.Now().Add(d)
}

// refuse fails all reads at once, as a full queue does. Nil ends that.
func (j *jammer) refuse(fault error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.refusal = fault
}

// wait returns at the end of the jam, or when a caller joins the read.
func (j *jammer) wait(ctx context.Context) error {
	j.mu.Lock()
	left := time.Until(j.until)
	refusal := j.refusal
	j.mu.Unlock()
	if refusal != nil {
		return refusal
	}
	d := demand.From(ctx)
	p, raised := d.Priority()
	if left <= 0 || p >= demand.Item {
		return nil
	}
	d.Queued()
	select {
	case <-time.After(left):
	case <-raised:
	case <-ctx.Done():
		return &FaultError{Reason: "canceled", Err: ctx.Err(), NotSent: true}
	}
	return nil
}

func (j *jammer) Get(ctx context.Context, tenant string, k *Kind,
	key, etag string) (Document, error) {
	if err := j.wait(ctx); err != nil {
		return Document{}, err
	}
	return j.Origin.Get(ctx, tenant, k, key, etag)
}

func (j *jammer) List(ctx context.Context, tenant string, k *Kind, etag string,
	page func([]Document, time.Duration) error) (ListResult, error) {
	if err := j.wait(ctx); err != nil {
		return ListResult{}, err
	}
	return j.Origin.List(ctx, tenant, k, etag, page)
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
	FakeService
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
		c.Origin = guard(&cachedOrigin{
			FakeService: serviceOf(c), ttl: ttl, responses: map[itemName]cachedResponse{},
		})
	}
}

// respond returns a response and its age.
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
	if etag != "" && etag == r.etag {
		r.err = ErrNotModified
	}
	return r, age
}

func (o *cachedOrigin) Item(ctx context.Context, tenant string, k *Kind,
	key, etag string) (Document, error) {
	r, age := o.respond(itemName{tenant + k.Name, key}, etag, func(r *cachedResponse) {
		d, err := o.FakeService.Item(ctx, tenant, k, key, "")
		r.docs, r.etag, r.err = []Document{d}, d.ETag, err
	})
	d := r.docs[0]
	d.Age = age
	return d, r.err
}

func (o *cachedOrigin) Items(ctx context.Context, tenant string, k *Kind,
	after, etag string) ([]Document, ListResult, error) {
	r, age := o.respond(itemName{kind: tenant + k.Name}, etag, func(r *cachedResponse) {
		docs, list, err := o.FakeService.Items(ctx, tenant, k, after, "")
		r.docs, r.etag, r.err = docs, list.ETag, err
	})
	return r.docs, ListResult{ETag: r.etag, Age: age}, r.err
}
