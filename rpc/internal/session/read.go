package session

import (
	"context"
	"net/http"
	"sync"
	"time"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/limit"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

const (
	// maxWaiting limits the waiting reads of a tenant in a session, and maxAllWaiting in a node.
	maxWaiting, maxAllWaiting = 4096, 50_000
	// readTimeout ends a read that has outlasted the timeouts of the origin and of other nodes.
	readTimeout = time.Minute
)

var errWaiting = &request.Error{
	Code: connect.CodeResourceExhausted, Retry: request.DefaultRetry,
	Message: "limit exceeded: reads of a session that wait; send fewer at once",
}

// read is a read in progress.
type read struct {
	*tenantryv1.SessionRead

	key        request.Key // in the node's spelling
	call       request.Call
	follower   *follower // nil: the client may not keep the value
	start      time.Time // before the value was read
	asOf       time.Time // the age of the value counts up to it
	asksInputs bool
}

// read answers a read from memory, or starts a goroutine for it.
func (s *session) read(ctx context.Context, m *tenantryv1.SessionRead) {
	item := m.GetItem()
	r := read{SessionRead: m, key: s.cfg.Requests.Names.Key(
		request.Key{Tenant: m.GetTenant(), Kind: item.GetKind(), Key: item.GetKey()})}
	ctx, r.call = s.reads.Start(ctx, traceHeader(m))
	bounds, err := s.cfg.Dispatcher.AdmitRead(ctx, r.key, "key", item)
	if err != nil {
		s.answer(&r, nil, err, nil)
		return
	}
	isNew := false
	if r.start = time.Now(); m.GetKeep() {
		r.follower, isNew = s.follow(r.key.Tenant, r.start)
	}
	r.asksInputs = s.claimInputs(&r)
	if !isNew && !r.asksInputs && s.cfg.Dispatcher.HasTenant(r.key.Tenant) {
		var res dispatch.Result
		if s.cfg.Dispatcher.ReadSmall(&r.key, &bounds, &res) && !r.overtakesFeed(&res) {
			r.asOf = r.start
			s.answer(&r, &res, nil, nil)
			return
		}
	}
	s.readLater(ctx, r, bounds, isNew)
}

// overtakesFeed reports whether the client could keep a value only after a wait.
func (r *read) overtakesFeed(res *dispatch.Result) bool {
	if r.follower == nil || res.Settles == 0 {
		return false
	}
	feeds := r.follower.session.cfg.Feeds
	feeds.Lock()
	defer feeds.Unlock()
	return r.follower.feed.IsBehind(res)
}

// traceHeader returns the trace context of a read as a call would have it, or nil.
func traceHeader(m *tenantryv1.SessionRead) http.Header {
	if m.GetTraceparent() == "" {
		return nil
	}
	return http.Header{"Traceparent": {m.GetTraceparent()}}
}

// readLater starts a read that may wait. It counts until the client has its result.
func (s *session) readLater(ctx context.Context, r read, bounds dispatch.Bounds, isNew bool) {
	tenant := r.key.Tenant
	if !s.waiters.enter(tenant) {
		s.answer(&r, nil, errWaiting, nil)
		return
	}
	s.running.Go(func() {
		if isNew {
			r.follower.feed.Await(ctx)
			r.start = time.Now()
		}
		awaitInputs := r.askInputs()
		ctx, room := limit.Fork(ctx)
		res, err := s.readAnywhere(ctx, r.key, bounds)
		r.asOf = time.Now()
		if r.follower != nil {
			r.follower.feed.CatchUp(ctx, &res)
		}
		awaitInputs(ctx)
		s.answer(&r, &res, err, func() { room.Release(); s.waiters.leave(tenant) })
		s.out.flush()
	})
}

func (s *session) readAnywhere(ctx context.Context, k request.Key,
	bounds dispatch.Bounds) (_ dispatch.Result, err error) {
	defer request.Recover(func(panicked error) { err = panicked })
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	return s.cfg.Dispatcher.Read(ctx, k, bounds.ForLibrary())
}

// result has the messages of a result in one allocation.
type result struct {
	event     tenantryv1.SessionEvent
	what      tenantryv1.SessionEvent_Result
	result    tenantryv1.SessionResult
	item      tenantryv1.BatchGetResult
	freshness dispatch.FreshnessBuffer
}

func newResult(r *read) *result {
	m := new(result)
	m.event.What, m.what.Result, m.result.Result = &m.what, &m.result, &m.item
	m.result.Id = r.GetId()
	if r.key.Tenant != r.GetTenant() {
		m.result.Tenant = r.key.Tenant
	}
	if r.key.Key != r.GetItem().GetKey() {
		m.result.Key = r.key.Key
	}
	return m
}

// answer ends a read and queues its result. It holds no error back, because tenants share a
// session.
func (s *session) answer(r *read, res *dispatch.Result, err error, sent func()) {
	m, mayKeep := newResult(r), err == nil && r.follower != nil
	if err == nil {
		f := s.cfg.Dispatcher.ItemFreshness(&m.freshness, r.key, res, r.asOf)
		if res.Remote != nil {
			f.Node, f.Epoch = s.cfg.Dispatcher.AnsweredBy(res.Remote)
		}
		if r.GetKeep() && s.misleads(r.key.Kind, res.Value) {
			// A library also decides from a FRESH value that it may not keep.
			f.State = max(f.State, tenantryv1.Freshness_PROVISIONAL)
			mayKeep = false
		}
		if m.item.Value, m.item.Freshness = res.Value, f; res.Absent {
			err = request.Absent(r.key, nil)
		}
	}
	var code connect.Code
	if err != nil {
		e := s.cfg.Requests.ToError(err)
		m.item.Value, m.item.Error, code = nil, e.ToBatch(), e.Code
	}
	if r.call.IsRecorded() {
		r.call.Describe(append(request.ReadAttributes(r.GetItem(), &m.item),
			request.TenantAttribute(r.key.Tenant))...)
	}
	r.call.End(code)
	if mayKeep {
		m.result.Digest = dispatch.Digest(r.key.Kind, r.key.Key, res.Value, res.Version)
		s.cfg.Feeds.Lock()
		defer s.cfg.Feeds.Unlock()
		m.result.KeepMs = uint64(r.follower.keep(r, res).Milliseconds())
	}
	s.out.add(&m.event, sent)
}

// waiters counts the reads of a session that have a goroutine, or its unsent result.
type waiters struct {
	all *budget

	mu       sync.Mutex
	total    int
	byTenant map[string]int
}

func (w *waiters) enter(tenant string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byTenant[tenant] >= maxWaiting || !w.all.allows(w.total) {
		return false
	}
	w.byTenant[tenant]++
	w.total++
	w.all.Add(1)
	return true
}

func (w *waiters) leave(tenant string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byTenant[tenant]--; w.byTenant[tenant] == 0 {
		delete(w.byTenant, tenant)
	}
	w.total--
	w.all.Add(-1)
}
