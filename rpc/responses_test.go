package rpc_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/rpctest"
)

// A tenant whose clients do not read their responses gets no more of them. Others do.
func TestUnreadResponses(t *testing.T) {
	t.Parallel()
	const limit, size = 64 << 20, 8 << 20
	refused := make(chan string, 100)
	h := serve(t, func(c *rpc.Config) {
		c.Limits.ResponseBytes = func() int64 { return limit }
		c.Limits.ResponseRefused = func(tenant string) { refused <- tenant }
	})
	for _, tenant := range []string{"flood", "other"} {
		h.node.Set(tenant, "user", "u", fresh(`"`+strings.Repeat("x", size)+`"`))
	}
	inFlight := func() float64 { return gauge(t, h, "tenantry_response_bytes") }
	var conns []net.Conn
	for range 10 {
		c, err := net.Dial("tcp", strings.TrimPrefix(h.url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		conns = append(conns, c)
		fmt.Fprint(c, "GET /v1/tenants/flood/entries/user/u HTTP/1.1\r\nHost: n\r\n\r\n")
	}
	waitUntil(t, "half of the limit is used", func() bool { return inFlight() > limit/2-size })
	c := tenantryv1connect.NewCacheServiceClient(h1(t), h.url)
	_, err := c.Get(t.Context(), &tenantryv1.GetRequest{Tenant: "flood", Kind: "user", Key: "u"})
	wantCode(t, err, connect.CodeResourceExhausted, "limit exceeded: limits.response_bytes")
	if reason := reasonOf(err); reason != "unread_responses" {
		t.Errorf("reason %s", reason)
	}
	_, err = c.BatchGet(t.Context(), &tenantryv1.BatchGetRequest{
		Tenant: "flood", Items: []*tenantryv1.BatchGetItem{{Kind: "user", Key: "u"}},
	})
	wantCode(t, err, connect.CodeResourceExhausted, "limit exceeded: limits.response_bytes")
	_, err = c.Get(t.Context(), &tenantryv1.GetRequest{Tenant: "other", Kind: "user", Key: "u"})
	if err != nil {
		t.Errorf("another tenant: %v", err)
	}
	for _, c := range conns {
		_ = c.Close()
	}
	waitUntil(t, "nothing is in flight", func() bool { return inFlight() == 0 })
	if tenant := <-refused; tenant != "flood" {
		t.Errorf("reported %s", tenant)
	}
}

// gauge returns the value of a metric.
func gauge(t *testing.T, h *harness, name string) float64 {
	t.Helper()
	families, err := h.registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == name {
			return f.GetMetric()[0].GetGauge().GetValue()
		}
	}
	t.Fatalf("no metric %s", name)
	return 0
}

func waitUntil(t *testing.T, what string, condition func() bool) {
	t.Helper()
	ticker := time.NewTicker(10 * time.Millisecond)
	defer ticker.Stop()
	timeout := time.After(30 * time.Second)
	for !condition() {
		select {
		case <-ticker.C:
		case <-timeout:
			t.Fatal("timed out waiting until " + what)
		}
	}
}

// repeatedBatch requests the same item n times.
func repeatedBatch(n int) *tenantryv1.BatchGetRequest {
	return &tenantryv1.BatchGetRequest{
		Tenant: "t", Items: slices.Repeat([]*tenantryv1.BatchGetItem{{Kind: "user", Key: "u"}}, n),
	}
}

func TestBatchRepeatsLargeValue(t *testing.T) {
	h := serve(t, nil)
	value := `"` + strings.Repeat("x", 300<<10) + `"`
	h.node.Set("t", "user", "u", fresh(value))
	req := repeatedBatch(6)
	req.Items[2] = &tenantryv1.BatchGetItem{Kind: "user", Key: "none"}
	for name, options := range map[string][]connect.ClientOption{
		"Connect": nil, "JSON": {connect.WithProtoJSON()},
		"GET":  {connect.WithHTTPGet(), connect.WithProtoJSON()},
		"gRPC": {connect.WithGRPC()}, "gRPC-Web": {connect.WithGRPCWeb()},
		"gRPC with JSON": {connect.WithGRPC(), connect.WithProtoJSON()},
	} {
		c := tenantryv1connect.NewCacheServiceClient(h2c(t), h.url, options...)
		res, err := c.BatchGet(t.Context(), req)
		if err != nil || len(res.GetResults()) != 6 || res.GetNode() != "n1" || res.GetEpoch() != 42 {
			t.Fatalf("%s: %.200v, %v", name, res, err)
		}
		for i, r := range res.GetResults() {
			if (string(r.GetValue()) == value) != (i != 2) || r.GetFreshness() == nil {
				t.Errorf("%s: item %d: %.200v", name, i, r)
			}
		}
	}
}

// A batch that can never fit says so, also if it only repeats one value.
func TestBatchBeyondTheBudget(t *testing.T) {
	h := serve(t, func(c *rpc.Config) { c.Limits.ResponseBytes = func() int64 { return 4 << 20 } })
	c := tenantryv1connect.NewCacheServiceClient(h1(t), h.url)
	for _, size := range []int{3000, 30_000} {
		h.node.Set("t", "user", "u", fresh(strings.Repeat("1", size)))
		_, err := c.BatchGet(t.Context(), repeatedBatch(1000))
		wantCode(t, err, connect.CodeResourceExhausted,
			"limit exceeded: 2048 KiB in one response; split the batch")
		if e, _ := errors.AsType[*connect.Error](err); reasonOf(err) != "response_too_large" ||
			e.Meta().Get("Retry-After") != "" {
			t.Errorf("reason %s, header %v", reasonOf(err), e.Meta())
		}
	}
}

// Batches that fit one at a time all succeed, although their values arrive at the same time.
func TestBatchesShareTheBudget(t *testing.T) {
	t.Run("large values", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { shareBudget(t, 15, 20_000) })
	})
	t.Run("small values", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { shareBudget(t, 75, 4000) })
	})
}

func shareBudget(t *testing.T, items, size int) {
	const clients = 8
	h := newMembers(t, 2, func(_ string, c *rpc.Config) {
		c.Limits.ResponseBytes = func() int64 { return 1 << 20 }
	}).all[1]
	var begun atomic.Int64
	all := make(chan struct{})
	h.node.Wait = func(_ context.Context, e rpctest.Entry) {
		if e.Key == "last" {
			if begun.Add(1) == clients {
				close(all)
			}
			select {
			case <-all:
			case <-time.After(200 * time.Millisecond): // the others may wait for its room
			}
		}
	}
	c := h.cache()
	var running sync.WaitGroup
	for i := range clients {
		req, value := repeatedBatch(items+1), strings.Repeat(fmt.Sprint(i), size)
		req.Tenant, req.Items[items] = fmt.Sprint(i), &tenantryv1.BatchGetItem{Kind: "user", Key: "last"}
		h.node.Set(req.Tenant, "user", "u",
			cache.Answer{Value: []byte(value), Source: cache.SourceOrigin})
		running.Go(func() {
			res, err := c.BatchGet(t.Context(), req)
			if err != nil || slices.ContainsFunc(res.GetResults()[:items],
				func(r *tenantryv1.BatchGetResult) bool { return string(r.GetValue()) != value }) {
				t.Errorf("tenant %d: %v, or a wrong value", i, err)
			}
		})
	}
	running.Wait()
}

// A batch whose caller has given up starts no more reads.
func TestCanceledBatchStops(t *testing.T) {
	h := serve(t, nil)
	ctx, cancel := context.WithCancel(t.Context())
	var begun atomic.Int64
	h.node.Wait = func(call context.Context, _ rpctest.Entry) {
		begun.Add(1)
		cancel()
		<-call.Done()
	}
	_, _ = tenantryv1connect.NewCacheServiceClient(h1(t), h.url).BatchGet(ctx, repeatedBatch(1000))
	if h.stop(); begun.Load() > 32 {
		t.Errorf("%d reads", begun.Load())
	}
}
