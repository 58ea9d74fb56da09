package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/retry"
)

// Without a session, only time shows a frozen node, and a healthy one may wait for the origin for
// most of the timeout. So a call does not leave a silent node. It sends a hedge, which is the same
// request to the next address, and waits for both.

// maxHedges limits the open requests of a call beside its oldest one.
const maxHedges = 2

// failover sends one request to the configured nodes, until one of them answers. It does not point
// to its [call], because a decision from copies would then allocate that.
type failover[Req, Res any] struct {
	client   *shared
	token    string
	method   func(context.Context, *Req) (*Res, error)
	req      *Req
	began    time.Time
	patience time.Duration      // the silence before each hedge
	stop     context.CancelFunc // ends all requests
	replies  chan reply[Res]

	// Only run and its helpers change the rest.
	order []*node // the node of each request
	sent  int     // requests so far
	open  []int   // places in order, the oldest first
}

// reply is the outcome of one request.
type reply[Res any] struct {
	place int // in failover.order
	res   *Res
	err   error
}

// askConfigured calls a method without side effects at the nodes of an order. No request is open
// when it returns.
func askConfigured[Req, Res any](ctx context.Context, c *call, order []*node,
	method func(context.Context, *Req) (*Res, error), req *Req) (*Res, error) {
	ctx, cancel := c.withDeadline(ctx)
	defer cancel()
	if len(order) == 1 { // it may be a load balancer, which has more nodes
		order = append(order, order[0])
	}
	f := &failover[Req, Res]{
		client: c.client.shared, token: c.token, method: method, req: req,
		began: time.Now(), patience: c.client.nodes.repeater.patience(ctx), stop: cancel,
		replies: make(chan reply[Res], 1), order: order,
	}
	r := f.start(ctx)
	// The later nodes had less time, so a call that needs a better answer may ask them again.
	c.asked.nodes = append(c.asked.nodes, order[:r.place+1]...)
	c.asked.byHTTP = true
	return r.res, r.err
}

// start sends the first request. Most calls need no other one, so they start no goroutine.
func (f *failover[Req, Res]) start(ctx context.Context) reply[Res] {
	first := f.order[0]
	var (
		late   sync.WaitGroup
		result reply[Res]
	)
	late.Add(1)
	timer := time.AfterFunc(f.patience, func() {
		defer late.Done()
		result = f.run(ctx, true)
	})
	r := f.ask(ctx, 0, first, false)
	isLate := !timer.Stop()
	if !isLate && !isNodeFailure(r.err) {
		return r
	}
	f.replies <- r
	if !isLate {
		return f.run(ctx, false)
	}
	late.Wait()
	return result
}

// run takes over when the first request is late or has failed, and returns the reply that counts.
//
// The oldest open request decides. A hedge decides only if its reply is final. Otherwise
// that reply is a fallback, because the silent node may be reading a change from the origin.
func (f *failover[Req, Res]) run(ctx context.Context, isLate bool) reply[Res] {
	f.sent = 1
	f.open = []int{0}
	defer f.end()
	if isLate {
		f.hedge(ctx)
	}
	silence := time.NewTicker(f.patience)
	defer silence.Stop()
	var (
		failed   reply[Res]
		fallback *reply[Res]
		giveUp   <-chan time.Time
	)
	for len(f.open) > 0 {
		select {
		case <-silence.C:
			f.hedge(ctx)
		case <-giveUp:
			return *fallback
		case r := <-f.replies:
			isOldest := f.open[0] == r.place
			f.open = slices.DeleteFunc(f.open, func(place int) bool { return place == r.place })
			switch {
			case r.err != nil && ctx.Err() != nil:
				if fallback != nil && errors.Is(context.Cause(ctx), errTimeout) {
					return *fallback // it tells more than the timeout
				}
				return r
			case isNodeFailure(r.err):
				failed = r
				if fallback == nil {
					f.replace(ctx, r)
				}
			case isFinal(r.res, r.err), isOldest && (fallback == nil || r.place < fallback.place):
				return r
			case fallback == nil:
				fallback = &r
				if r.err == nil { // an error is worth less than any answer that may still come
					giveUp = time.After(retry.Within(ctx, retryPatience-time.Since(f.began)))
				}
			}
		}
	}
	if fallback != nil {
		return *fallback
	}
	return failed
}

// hedge asks a further node, because the open requests are late. That is free if their nodes seem
// frozen, and the further one seems healthy. If all nodes are slow, it needs the budget.
func (f *failover[Req, Res]) hedge(ctx context.Context) {
	n := f.client.nodes
	areSilent := true
	for _, place := range f.open {
		if to := f.order[place]; n.overloads.of(to.url).answered.isWithin(f.patience) {
			areSilent = false
		} else {
			n.avoid(to) // until its next answer
		}
	}
	if len(n.all) == 1 || len(f.open) > maxHedges || !f.hasNext(ctx) {
		return
	}
	to := f.order[f.sent]
	isFree := areSilent && !n.isAvoided(to) && n.overloads.of(to.url).isPrompt()
	if isFree || n.overloads.spend() {
		f.sendNext(ctx, true)
	}
}

// replace asks a further node in place of one that has failed.
func (f *failover[Req, Res]) replace(ctx context.Context, r reply[Res]) {
	n, from := f.client.nodes, f.order[r.place]
	if Reason(r.err) == "" { // to avoid a node that is busy would overload the others
		n.avoid(from)
	}
	if !f.hasNext(ctx) {
		return
	}
	to := f.order[f.sent]
	if to == from && connect.CodeOf(r.err) != connect.CodeUnavailable {
		return // a wrong address stays wrong
	}
	isFirstToArrive := to != from && isDialError(r.err) // so it adds no load
	if isFirstToArrive || n.overloads.admitRetry(to.url) {
		f.sendNext(ctx, false)
	}
}

// hasNext reports whether a further request is possible, and moves the best node to its place.
// Other calls may have found a fault since this one began.
func (f *failover[Req, Res]) hasNext(ctx context.Context) bool {
	rest := f.order[f.sent:]
	isUsable := func(to *node) bool { return !f.client.nodes.isAvoided(to) }
	if i := slices.IndexFunc(rest, isUsable); i > 0 {
		rest[0], rest[i] = rest[i], rest[0]
	}
	return len(rest) > 0 && ctx.Err() == nil
}

func (f *failover[Req, Res]) sendNext(ctx context.Context, isHedge bool) {
	place, to := f.sent, f.order[f.sent]
	f.sent++
	f.open = append(f.open, place)
	f.client.counts.failovers.Add(1)
	go func() { f.replies <- f.ask(ctx, place, to, isHedge) }()
}

func (f *failover[Req, Res]) ask(ctx context.Context, place int, to *node,
	isHedge bool) reply[Res] {
	t := &trip{planned: true, once: isHedge, token: f.token, to: to}
	res, err := f.method(t.in(ctx), f.req)
	return reply[Res]{place: place, res: res, err: err}
}

// end waits for the open requests, because they use memory of the caller.
func (f *failover[Req, Res]) end() {
	f.stop()
	for range f.open {
		<-f.replies
	}
}

// isFinal reports whether no other node can have a better outcome.
func isFinal(res any, err error) bool {
	if err != nil && connect.CodeOf(err) != connect.CodeNotFound {
		cause := sentinel(connect.CodeOf(err))
		return cause != nil && !errors.Is(cause, ErrLimit) // each node has its own limits
	}
	batch, _ := res.(*tenantryv1.BatchGetResponse)
	return !gradeResponse(res, err).IsWeak() && !slices.ContainsFunc(batch.GetResults(), isWeakItem)
}
