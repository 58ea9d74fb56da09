package rpc

import (
	"cmp"
	"context"
	"strconv"
	"time"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

const (
	// maxBatchItems is the largest number of items in a BatchGet.
	maxBatchItems = 1000
	// maxBatchBytes bounds the total size of the values in one BatchGet. Items beyond it fail
	// with resource_exhausted.
	maxBatchBytes = 32 << 20
)

// cacheService serves entries as they are.
type cacheService struct {
	dispatcher *dispatch.Dispatcher
	toError    func(error) *request.Error
	middleware *request.Middleware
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
	begin := time.Now()
	key := func(i int) request.Key {
		return request.Key{Tenant: req.Tenant, Kind: req.Items[i].GetKind(), Key: req.Items[i].GetKey()}
	}
	items, err := s.dispatcher.ReadMany(ctx, dispatch.Batch{
		Tenant: req.GetTenant(), Len: len(req.GetItems()), Key: key, MaxBytes: maxBatchBytes,
		Bounds: func(i int, k request.Key) (dispatch.Bounds, error) {
			item := req.Items[i]
			age := cmp.Or(item.GetMaxAge(), req.GetMaxAge())
			b, err := dispatch.ParseBounds(age, item.GetMinVersion(), item.GetAfter(), k)
			b.SetCurrent(item.GetCurrent() || req.GetCurrent())
			return b, err
		},
	})
	if err != nil {
		return nil, err
	}
	all := newResults(s.dispatcher, s.toError, len(items))
	all.now = begin // so that no value looks newer than it is
	res := &tenantryv1.BatchGetResponse{Results: make([]*tenantryv1.BatchGetResult, len(items))}
	var remote *dispatch.PeerAnswer
	for i := range items {
		all.set(i, key(i), &items[i].Result, items[i].Err)
		res.Results[i], remote = &all.items[i], cmp.Or(items[i].Remote, remote)
	}
	res.Node, res.Epoch = s.dispatcher.AnsweredBy(remote)
	return res, nil
}

func (s *cacheService) Watch(ctx context.Context, req *tenantryv1.WatchRequest,
	stream *connect.ServerStream[tenantryv1.WatchResponse]) error {
	watch, err := s.dispatcher.Watches().Admit(ctx, req)
	if err != nil {
		return err
	}
	stream.ResponseHeader().Set("X-Accel-Buffering", "no") // nginx would keep the messages
	return watch.Run(ctx, s.middleware, stream.Conn().RequestHeader(), stream.Send)
}

// checkBatch checks what all items have in common.
func checkBatch(req *tenantryv1.BatchGetRequest) error {
	if err := request.ValidateTenant("tenant", req.GetTenant()); err != nil {
		return err
	}
	if len(req.GetItems()) > maxBatchItems {
		return request.InvalidField("items", "more than "+strconv.Itoa(maxBatchItems))
	}
	if age := req.GetMaxAge(); age != nil {
		if _, err := request.ParseDuration("max_age", age); err != nil {
			return err
		}
	}
	return nil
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
