package cache

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache/internal/demand"
)

// queueingOrigin sees what the guard sees.
type queueingOrigin struct {
	Origin

	congested bool
	left      atomic.Int64 // until the last read was overdue; 0: never
}

func (o *queueingOrigin) wrap(c *Config) { o.Origin, c.Origin = c.Origin, o }

func (o *queueingOrigin) Congested() bool { return o.congested }

func (o *queueingOrigin) note(ctx context.Context) {
	o.left.Store(0)
	if end, ok := demand.From(ctx).Overdue(); ok {
		o.left.Store(int64(time.Until(end)))
	}
}

func (o *queueingOrigin) Get(ctx context.Context, tenant string, k *Kind,
	key, etag string) (Document, error) {
	o.note(ctx)
	return o.Origin.Get(ctx, tenant, k, key, etag)
}

func (o *queueingOrigin) List(ctx context.Context, tenant string, k *Kind, etag string,
	page func([]Document, time.Duration) error) (ListResult, error) {
	o.note(ctx)
	return o.Origin.List(ctx, tenant, k, etag, page)
}

func TestBackgroundReadsSayWhenTheyAreOverdue(t *testing.T) {
	for name, tt := range map[string]struct {
		do   func(f *fixture)
		want time.Duration
	}{
		"first list":   {func(f *fixture) { f.load() }, 0},
		"refresh":      {func(f *fixture) { f.pass(time.Minute); f.load(); f.load() }, 54 * time.Minute},
		"second read":  {func(f *fixture) { f.load(); f.pass(testMaxLag) }, promisedBound},
		"confirmation": {func(f *fixture) { f.setMany(1); f.prove(time.Second) }, promisedBound},
		"confirmation by a list": {
			func(f *fixture) { f.setMany(25); f.prove(250 * time.Millisecond) }, promisedBound,
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := new(queueingOrigin)
			inBubble(t, o.wrap, func(f *fixture) {
				tt.do(f)
				if got := time.Duration(o.left.Load()); got != tt.want || f.origin.total() == 0 {
					f.Errorf("overdue in %v after %d reads, want %v", got, f.origin.total(), tt.want)
				}
			})
		})
	}
}

func TestMissSparesACongestedOriginItsItem(t *testing.T) {
	for congested, requests := range map[bool]int{false: 2, true: 1} {
		o := &queueingOrigin{congested: congested}
		withCosts(t, 3, o.wrap, func(f *fixture) {
			f.origin.latency = 700 * time.Millisecond
			f.want(f.cost, "0", "1 fresh origin")
			f.wantRequests(requests)
		})
	}
}

// The origin was restored, and an old event arrives again. Its check finds a lower version.
func TestLowerResultExtendsNoUnconfirmedValue(t *testing.T) {
	inBubble(t, withTimeout(3*time.Second), func(f *fixture) {
		f.withoutLag()
		f.withoutList()
		f.origin.put("cost", "k", doc("old", 9))
		f.prove(time.Minute)
		f.want(f.cost, "k", "old fresh origin")
		f.origin.put("cost", "k", doc("new", 3))
		f.origin.delay(2500 * time.Millisecond)
		f.set("k", "late", 0)
		f.pass(f.cost.ConfirmAfter + promisedBound)
		f.wantPeek(f.cost, "k", "nothing")
		f.pass(2 * time.Second)
		f.wantPeek(f.cost, "k", "new fresh memory")
	})
}
