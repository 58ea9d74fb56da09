//go:build !race

package measure

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
)

// TestMemory runs a node at a limits.memory, and measures the largest resident memory of its
// process under each load. "make memory" runs larger nodes, too, and for a longer time.
func TestMemory(t *testing.T) {
	duration, err := time.ParseDuration(cmp.Or(os.Getenv("MEMORY_FOR"), "3s"))
	if err != nil {
		t.Fatal(err)
	}
	for limit := range strings.FieldsSeq(cmp.Or(os.Getenv("MEMORY_LIMITS"), "256")) {
		t.Run(limit+"MiB", func(t *testing.T) {
			mebibytes, err := strconv.Atoi(limit)
			if err != nil {
				t.Fatal(err)
			}
			n := startLoaded(t, mebibytes)
			var next atomic.Int64
			for _, load := range []struct {
				name string
				run  func(context.Context)
			}{
				{"fill with 20 KB", n.reads(20_000, 30, func() int { return int(next.Add(1)) })},
				{"scan of 100 B", n.reads(100, 500, func() int { return int(next.Add(1)) })},
				{"churn of 20 KB", n.reads(20_000, 30, func() int { return rand.IntN(20_000) })},
				{"churn of 100 B", n.reads(100, 500, func() int { return rand.IntN(1_000_000) })},
				{"unread responses", n.unread},
				{"batches that repeat a large value", n.repeated},
				{"cold batches of 3 MB in JSON", n.largeBatches},
				{"batches that wait for the origin", n.waiting},
				{"batches of a million empty items", n.emptyItems},
			} {
				n.ResetPeak()
				ctx, cancel := context.WithTimeout(t.Context(), duration)
				n.items.Store(0)
				n.failed.Store(0)
				load.run(ctx)
				cancel()
				peak := int(n.Peak())
				t.Logf("| %s MiB | %s | %d MiB | %d | %d |", limit, load.name, peak, n.items.Load(),
					n.failed.Load())
				if peak > mebibytes {
					t.Errorf("%s: the node needed %d MiB", load.name, peak)
				}
			}
		})
	}
}

// loadedNode is a node with limits.memory, and its loads.
type loadedNode struct {
	*testing.T
	*nodetest.Process
	cache         tenantryv1connect.CacheServiceClient
	items, failed atomic.Int64 // read since the load began
}

func startLoaded(t *testing.T, mebibytes int) *loadedNode {
	n := nodetest.Rig{
		Origin: nodetest.StartOrigin(t, http.HandlerFunc(answerWithSize)),
		Config: fmt.Sprintf("limits: {memory: %dMiB, tenant_origin_concurrency: 64}", mebibytes),
	}.Start(t)
	transport := &http.Transport{MaxIdleConnsPerHost: 16}
	t.Cleanup(transport.CloseIdleConnections)
	cache := tenantryv1connect.NewCacheServiceClient(&http.Client{Transport: transport}, n.URL)
	return &loadedNode{T: t, Process: n, cache: cache}
}

// answerWithSize answers for an item such as 20000-7 with 20,000 bytes, and with empty lists.
func answerWithSize(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	key := r.URL.Path[strings.LastIndex(r.URL.Path, "/")+1:]
	if key == "hang" {
		<-r.Context().Done()
		return
	}
	size, _, isItem := strings.Cut(key, "-")
	n, err := strconv.Atoi(size)
	if !isItem || err != nil {
		_, _ = io.WriteString(w, "[]")
		return
	}
	fmt.Fprintf(w, `{"userId":%q,"text":%q}`, key, strings.Repeat("x", n))
}

func batch(tenant string, size, items int, next func() int) *tenantryv1.BatchGetRequest {
	req := &tenantryv1.BatchGetRequest{Tenant: tenant}
	for range items {
		req.Items = append(req.Items, &tenantryv1.BatchGetItem{
			Kind: "user", Key: fmt.Sprintf("%d-%d", size, next()),
		})
	}
	return req
}

// reads returns a load of batches for 20 tenants.
func (n *loadedNode) reads(size, items int, next func() int) func(context.Context) {
	return func(ctx context.Context) {
		var readers sync.WaitGroup
		for range 16 {
			readers.Go(func() {
				for ctx.Err() == nil {
					tenant := fmt.Sprint("tenant-", rand.IntN(20))
					n.read(ctx, batch(tenant, size, items, next))
				}
			})
		}
		readers.Wait()
	}
}

func (n *loadedNode) read(ctx context.Context, req *tenantryv1.BatchGetRequest) {
	res, err := n.cache.BatchGet(ctx, req)
	if end, _ := ctx.Deadline(); time.Until(end) < time.Millisecond { // the node may notice it first
		return
	}
	if err != nil {
		n.Log(err)
		n.failed.Add(int64(len(req.GetItems())))
		return
	}
	for _, r := range res.GetResults() {
		if n.items.Add(1); r.GetError() != nil {
			n.failed.Add(1)
		}
	}
}

// unread sends 200 batches of 1,000 values of 15 KB for one tenant, and does not read the
// responses. Others still read.
func (n *loadedNode) unread(ctx context.Context) {
	at := 0
	flood := batch("flood", 15_000, 1000, func() int { at++; return at })
	for items := range slices.Chunk(flood.GetItems(), 50) { // into the memory of the node
		n.read(ctx, &tenantryv1.BatchGetRequest{Tenant: "flood", Items: items})
	}
	body, err := json.Marshal(flood)
	if err != nil {
		n.Fatal(err)
	}
	n.flood(ctx, 200, "json", body)
}

// repeated sends batches that repeat a value of 500 KB, and does not read the responses. Some just
// fit, and some never can.
func (n *loadedNode) repeated(ctx context.Context) {
	var floods sync.WaitGroup
	for _, items := range []int{7, 30, 1000} {
		req := batch(fmt.Sprint("repeats-", items), 500_000, items, func() int { return 0 })
		text, _ := json.Marshal(req)
		binary, _ := proto.Marshal(req)
		floods.Go(func() { n.flood(ctx, 30, "json", text) })
		floods.Go(func() { n.flood(ctx, 30, "proto", binary) })
	}
	floods.Wait()
}

// largeBatches sends batches of which only one fits at a time. None may fail.
func (n *loadedNode) largeBatches(ctx context.Context) {
	client := tenantryv1connect.NewCacheServiceClient(
		&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}, n.URL,
		connect.WithProtoJSON())
	var readers sync.WaitGroup
	for i := range 4 {
		readers.Go(func() {
			for ctx.Err() == nil {
				res, err := client.BatchGet(n.Context(), batch(fmt.Sprint("tenant-", i), 20_000, 150, rand.Int))
				if n.items.Add(int64(len(res.GetResults()))); err != nil {
					n.Error(err)
					return
				}
			}
		})
	}
	readers.Wait()
}

// waiting sends 1,000 batches for an item that the origin never answers.
func (n *loadedNode) waiting(ctx context.Context) {
	items := strings.Repeat(`,{"kind":"user","key":"hang"}`, 500)
	n.flood(ctx, 1000, "json", []byte(`{"tenant":"waits","items":[`+items[1:]+`]}`))
}

// emptyItems sends requests that would need over 100 MB each if the node decoded them.
func (n *loadedNode) emptyItems(ctx context.Context) {
	var floods sync.WaitGroup
	floods.Go(func() { n.flood(ctx, 10, "proto", bytes.Repeat([]byte{2<<3 | 2, 0}, 1_000_000)) })
	n.flood(ctx, 10, "json", []byte(`{"items":[{}`+strings.Repeat(",{}", 690_000)+`]}`))
	floods.Wait()
}

// flood sends a batch on each of many connections, and reads no response. Other tenants read until
// ctx ends, and none of their reads may fail.
func (n *loadedNode) flood(ctx context.Context, conns int, encoding string, body []byte) {
	for range conns {
		c, err := net.Dial("tcp", strings.TrimPrefix(n.URL, "http://"))
		if err != nil {
			n.Error(err)
			return
		}
		defer func() { _ = c.Close() }()
		fmt.Fprintf(c, "POST /tenantry.v1.CacheService/BatchGet HTTP/1.1\r\nHost: node\r\n"+
			"Content-Type: application/%s\r\nContent-Length: %d\r\n\r\n%s", encoding, len(body), body)
	}
	n.reads(100, 10, func() int { return rand.IntN(100) })(ctx)
	if failed := n.failed.Load(); failed > 0 {
		n.Errorf("%d reads of other tenants failed", failed)
	}
}
