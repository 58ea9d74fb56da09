package rpc_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/rpctest"
)

// A tenant whose clients do not read their responses gets no more of them. Others do.
func TestUnreadResponses(t *testing.T) {
	const limit, size = 64 << 20, 8 << 20
	refused := make(chan string, 100)
	h := serve(t, func(c *rpc.Config) {
		c.ResponseBytes = func() int64 { return limit }
		c.ResponseRefused = func(tenant string) { refused <- tenant }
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

// A response of 30 MB that repeats one value takes little memory while its client does not read.
func TestRepeatedValueIsNotCopied(t *testing.T) {
	h := serve(t, nil)
	h.node.Set("t", "user", "u", fresh(`"`+strings.Repeat("x", 30_000)+`"`))
	body, err := json.Marshal(repeatedBatch(1000))
	if err != nil {
		t.Fatal(err)
	}
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // empties the pools
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before := heap()
	c := &http.Client{Transport: &http.Transport{DisableCompression: true, DisableKeepAlives: true}}
	res, err := c.Post(h.url+tenantryv1connect.CacheServiceBatchGetProcedure, "application/json",
		bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if grown := heap() - before; res.StatusCode != http.StatusOK || grown > 5<<20 {
		t.Errorf("status %d, and the heap has grown by %d bytes", res.StatusCode, grown)
	}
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
