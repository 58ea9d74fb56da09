package rpc

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

const (
	// MaxBatchItems is the largest number of items in a BatchGet.
	MaxBatchItems = 1000
	// maxBatchBytes bounds the total size of the values in one BatchGet. Items beyond it fail
	// with resource_exhausted.
	maxBatchBytes = 32 << 20
	batchLimit    = "32 MiB of values in a batch"
	// maxCopiedBytes bounds the copies of values that a batch requests more than once. Beyond it, a
	// batchWriter sends the response.
	maxCopiedBytes = 1 << 20
)

// cacheService serves entries as they are.
type cacheService struct {
	dispatcher *dispatch.Dispatcher
	toError    func(error) *request.Error
	// newStreamCheck is [request.Middleware.NewStreamCheck].
	newStreamCheck func(ctx context.Context, header http.Header, tenant string) func() error
}

func (s *cacheService) Get(ctx context.Context,
	req *tenantryv1.GetRequest) (*tenantryv1.GetResponse, error) {
	k := request.Key{Tenant: req.GetTenant(), Kind: req.GetKind(), Key: req.GetKey()}
	res, err := s.dispatcher.Get(ctx, k, "key", req)
	if err != nil {
		return nil, err
	}
	m := &struct { // one allocation
		response  tenantryv1.GetResponse
		freshness dispatch.FreshnessBuffer
	}{}
	m.response.Value = res.Value
	m.response.Freshness = s.dispatcher.FreshnessIn(&m.freshness, k, &res)
	return &m.response, nil
}

func (s *cacheService) BatchGet(ctx context.Context,
	req *tenantryv1.BatchGetRequest) (*tenantryv1.BatchGetResponse, error) {
	if err := checkBatch(req); err != nil {
		return nil, err
	}
	n := len(req.GetItems())
	if err := s.dispatcher.Admit(ctx, req.GetTenant(), max(n, 1)); err != nil {
		return nil, err
	}
	if err := dispatch.ReserveItems(ctx, req.GetTenant(), n); err != nil {
		return nil, err
	}
	b := &batch{request: req, results: newResults(s.dispatcher, s.toError, n)}
	if s.dispatcher.IsLocal(req.GetTenant()) {
		dispatch.Parallel(ctx, req.GetTenant(), n, func(i int) { b.read(ctx, i) })
	} else { // so that the reads share calls to an owner
		dispatch.Concurrently(ctx, req.GetTenant(), n, func(i int) { b.read(ctx, i) })
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if err := b.unread.Load(); err != nil {
		return nil, *err
	}
	res, bytes := b.response()
	if err := dispatch.ReserveSmall(ctx, req.GetTenant(), res.GetResults()); err != nil {
		return nil, err
	}
	if bytes > maxCopiedBytes && b.repeatedBytes() > maxCopiedBytes {
		return sendInParts(ctx, res), nil
	}
	return res, nil
}

func (s *cacheService) Watch(ctx context.Context, req *tenantryv1.WatchRequest,
	stream *connect.ServerStream[tenantryv1.WatchResponse]) error {
	if err := request.ValidateTenant("tenant", req.GetTenant()); err != nil {
		return err
	}
	if err := s.dispatcher.Admit(ctx, req.GetTenant(), 1); err != nil {
		return err
	}
	if req.GetEvictions() && !request.IsForwarded(ctx) { // each such watch has a queue of its own
		return request.InvalidField("evictions", "is only for other nodes")
	}
	check := s.newStreamCheck(ctx, stream.Conn().RequestHeader(), req.GetTenant())
	err := s.dispatcher.Watch(ctx, req, func(m *tenantryv1.WatchResponse) error {
		if err := check(); err != nil {
			return err
		}
		return stream.Send(m)
	})
	if errors.Is(err, request.ErrStreamEnds) {
		return nil
	}
	return err
}

// checkBatch checks what all items have in common.
func checkBatch(req *tenantryv1.BatchGetRequest) error {
	if err := request.ValidateTenant("tenant", req.GetTenant()); err != nil {
		return err
	}
	if len(req.GetItems()) > MaxBatchItems {
		return request.InvalidField("items", "more than "+strconv.Itoa(MaxBatchItems))
	}
	if age := req.GetMaxAge(); age != nil {
		if _, err := request.ParseMaxAge(age); err != nil {
			return err
		}
	}
	return nil
}

// batch is a BatchGet in progress.
type batch struct {
	results

	request     *tenantryv1.BatchGetRequest
	remote      atomic.Pointer[dispatch.PeerAnswer] // the latest answer of another node, or nil
	remoteBytes atomic.Int64                        // size of all values from other nodes
	// unread is the error of a value without room; see [dispatch.Responses]. It is the error of the
	// whole batch, because a response with a thousand errors would need memory, too.
	unread atomic.Pointer[error]
}

// read fills result i.
func (b *batch) read(ctx context.Context, i int) {
	if b.unread.Load() != nil {
		return
	}
	defer request.Recover(func(err error) { b.fail(i, err) })
	item := b.request.GetItems()[i]
	k := request.Key{Tenant: b.request.GetTenant(), Kind: item.GetKind(), Key: item.GetKey()}
	res, err := b.readItem(ctx, k, item)
	if errors.Is(err, dispatch.ErrUnread) {
		b.unread.Store(&err)
		return
	}
	b.set(i, k, &res, err)
}

func (b *batch) readItem(ctx context.Context, k request.Key,
	item *tenantryv1.BatchGetItem) (dispatch.Result, error) {
	if err := k.ValidateItem("key"); err != nil {
		return dispatch.Result{}, err
	}
	age := item.GetMaxAge()
	if age == nil {
		age = b.request.GetMaxAge()
	}
	bounds, err := dispatch.ParseBounds(age, item.GetMinVersion(), item.GetAfter(), k)
	if err != nil {
		return dispatch.Result{}, err
	}
	res, err := b.dispatcher.Read(ctx, k, bounds)
	if err == nil && res.Remote != nil {
		b.remote.Store(res.Remote)
		// Only values from other nodes need memory: the cache has the others anyway.
		if b.remoteBytes.Add(int64(len(res.Value))) > maxBatchBytes {
			return dispatch.Result{}, request.LimitExceeded(batchLimit)
		}
	}
	return res, err
}

// response returns the response, and the size of all values that were read.
func (b *batch) response() (_ *tenantryv1.BatchGetResponse, bytes int) {
	results := make([]*tenantryv1.BatchGetResult, len(b.items))
	for i := range b.items {
		results[i] = &b.items[i]
		if bytes += len(results[i].Value); bytes > maxBatchBytes && results[i].Error == nil {
			results[i].Freshness = nil
			b.fail(i, request.LimitExceeded(batchLimit))
		}
	}
	node, epoch := b.dispatcher.AnsweredBy(b.remote.Load())
	return &tenantryv1.BatchGetResponse{Results: results, Node: node, Epoch: epoch}, bytes
}

// repeatedBytes returns the size of the values of all items that repeat others.
func (b *batch) repeatedBytes() (bytes int) {
	type name struct{ kind, key string }
	seen := make(map[name]bool, len(b.items))
	for i, item := range b.request.GetItems() {
		k := name{item.GetKind(), item.GetKey()}
		if seen[k] {
			bytes += len(b.items[i].Value)
		}
		seen[k] = true
	}
	return bytes
}

// results collects the results of a call that reads several entries, in two allocations.
type results struct {
	dispatcher *dispatch.Dispatcher
	toError    func(error) *request.Error
	now        time.Time
	items      []tenantryv1.BatchGetResult
	freshness  []dispatch.FreshnessBuffer
}

func newResults(d *dispatch.Dispatcher, toError func(error) *request.Error, n int) results {
	return results{
		dispatcher: d, toError: toError, now: time.Now(),
		items: make([]tenantryv1.BatchGetResult, n), freshness: make([]dispatch.FreshnessBuffer, n),
	}
}

// set fills result i. An absent item is an error with a freshness.
func (r *results) set(i int, k request.Key, res *dispatch.Result, err error) {
	if err != nil {
		r.fail(i, err)
		return
	}
	r.items[i].Freshness = r.dispatcher.ItemFreshness(&r.freshness[i], k, res, r.now)
	if res.Absent {
		r.fail(i, request.Absent(k, nil))
		return
	}
	r.items[i].Value = res.Value
}

// fail makes result i an error. It keeps the freshness.
func (r *results) fail(i int, err error) {
	item := &r.items[i]
	item.Value, item.Error = nil, r.toError(err).ToBatch()
}
