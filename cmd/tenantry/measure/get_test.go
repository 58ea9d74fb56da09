package measure

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/redis/rueidis"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

const (
	benchKeys  = 1000 // entries of the only tenant
	benchBatch = 100  // items per batch
)

func benchKey(i int) string { return fmt.Sprintf("crm.setting.%06d", i) }

// benchValue returns 256 bytes.
func benchValue(i int) string {
	return fmt.Sprintf(`{"value":"%06d%s"}`, i, strings.Repeat("x", 238))
}

func benchGet(i int) *tenantryv1.GetRequest {
	return &tenantryv1.GetRequest{Tenant: "acme", Kind: "config", Key: benchKey(i % benchKeys)}
}

func benchBatchGet(i int) *tenantryv1.BatchGetRequest {
	req := &tenantryv1.BatchGetRequest{Tenant: "acme"}
	for k := range benchBatch {
		req.Items = append(req.Items, &tenantryv1.BatchGetItem{
			Kind: "config", Key: benchKey((i + k*7) % benchKeys),
		})
	}
	return req
}

// BenchmarkGet compares the CPU time for a Get of a hot entry to a bare Connect handler
// over a sync.Map.
func BenchmarkGet(b *testing.B) {
	againstBare(b, 8000, 1, func(c tenantryv1connect.CacheServiceClient, i int) error {
		_, err := c.Get(b.Context(), benchGet(i))
		return err
	})
}

// BenchmarkBatchGet compares keys per second and CPU time to a bare Connect handler, in batches of
// 100.
func BenchmarkBatchGet(b *testing.B) {
	againstBare(b, 1200, benchBatch, func(c tenantryv1connect.CacheServiceClient, i int) error {
		_, err := c.BatchGet(b.Context(), benchBatchGet(i))
		return err
	})
}

func againstBare(b *testing.B, calls, keys int,
	call func(c tenantryv1connect.CacheServiceClient, i int) error) {
	calls = testsize.Choose(calls/10, calls)
	n := startFilled(b, nodetest.Rig{})
	bare := startYardstick(b, "connect", nextVar+"="+n.URL)
	side := func(p *nodetest.Process) side {
		c := plainClient(b, p.URL)
		return side{
			call: func(i int) error { return call(c, i) }, cpu: p.CPU,
		}
	}
	d := duel{callers: 16, calls: calls, keys: keys, ours: side(n), yardstick: side(bare)}
	d.run(b)
	d.report(b, "cpu-µs/call", cpuPerCall)
	d.report(b, "keys/s", keysPerSecond)
	assertFresh(b, n.URL)
}

// redisKeys returns the names of the entries in the Redis protocol.
func redisKeys() (names []string) {
	for i := range benchKeys {
		names = append(names, "acme:config:"+benchKey(i))
	}
	return names
}

// fillRedis stores the values of the benchmarks in Redis, under the same names as in a node.
func fillRedis(b *testing.B, redis *redistest.Server) {
	for i, name := range redisKeys() {
		if err := redis.Client().Set(b.Context(), name, benchValue(i), 0).Err(); err != nil {
			b.Fatal(err)
		}
	}
}

// getThroughRueidis returns a GET that joins the commands of concurrent callers in one write.
func getThroughRueidis(b *testing.B, address string) func(i int) error {
	c, err := rueidis.NewClient(rueidis.ClientOption{
		InitAddress: []string{address}, DisableCache: true,
	})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(c.Close)
	names := redisKeys()
	return func(i int) error {
		value, err := c.Do(b.Context(), c.B().Get().Key(names[i%benchKeys]).Build()).AsBytes()
		if err == nil && len(value) != 256 {
			err = fmt.Errorf("%d bytes", len(value))
		}
		return err
	}
}

// BenchmarkRedisProtocol compares GETs of 64 callers through rueidis to the same from Redis.
func BenchmarkRedisProtocol(b *testing.B) {
	redis := redistest.Start(b)
	n := startFilled(b, nodetest.Rig{Redis: redis})
	d := duel{callers: 64, calls: 64000, keys: 1}
	d.ours = side{
		call: getThroughRueidis(b, n.RESP), cpu: n.CPU,
	}
	fillRedis(b, redis)
	d.yardstick.call = getThroughRueidis(b, redis.Addr())
	d.run(b)
	d.report(b, "keys/s", keysPerSecond)
	assertFresh(b, n.URL)
}

// startFilled starts a node with the entries of tenant acme in memory.
func startFilled(b *testing.B, r nodetest.Rig) *nodetest.Process {
	b.Helper()
	r.Origin = nodetest.StartOrigin(b, &settings{count: benchKeys})
	n := r.Start(b)
	c := plainClient(b, n.URL)
	ctx, cancel := context.WithTimeout(b.Context(), 20*time.Second)
	defer cancel()
	for f := new(tenantryv1.Freshness); f.GetSource() != tenantryv1.Freshness_MEMORY; {
		res, err := c.Get(ctx, benchGet(benchKeys-1))
		if err != nil {
			b.Fatal(err)
		}
		f = res.GetFreshness()
	}
	return n
}

// settings is an origin with the same settings for each tenant. Its other lists are empty.
type settings struct {
	count int
	lists atomic.Int64 // requests
}

func (s *settings) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, item, _ := strings.Cut(r.URL.Path, "/configs/crm.setting.")
	if i, err := strconv.Atoi(item); err == nil {
		_, _ = io.WriteString(w, benchDocument(i))
		return
	}
	s.lists.Add(1)
	var all []string
	if strings.HasSuffix(r.URL.Path, "/configs") {
		for i := range s.count {
			all = append(all, benchDocument(i))
		}
	}
	fmt.Fprintf(w, "[%s]", strings.Join(all, ","))
}

func benchDocument(i int) string {
	return fmt.Sprintf(`{"name":%q,"version":7,%s`, benchKey(i), benchValue(i)[1:])
}

// assertFresh fails unless the node answers from memory.
func assertFresh(b *testing.B, url string) {
	b.Helper()
	res, err := plainClient(b, url).Get(b.Context(), benchGet(3))
	if err != nil {
		b.Fatal(err)
	}
	if !freshFromMemory(res.GetFreshness()) || len(res.GetValue()) != 256 {
		b.Fatalf("not a fresh answer of 256 bytes from memory: %v", res)
	}
}

func freshFromMemory(f *tenantryv1.Freshness) bool {
	return f.GetState() == tenantryv1.Freshness_FRESH && f.GetSource() == tenantryv1.Freshness_MEMORY
}

// plainClient returns a generated client over HTTP/1.1 without compression.
func plainClient(b *testing.B, url string) tenantryv1connect.CacheServiceClient {
	tr := &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true}
	b.Cleanup(tr.CloseIdleConnections)
	return tenantryv1connect.NewCacheServiceClient(&http.Client{Transport: tr}, url,
		connect.WithAcceptCompression("gzip", nil, nil))
}
