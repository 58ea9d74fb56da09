package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9/logging"
	"go.uber.org/goleak"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

func TestMain(m *testing.M) {
	nodetest.UseTestBinary(main)
	logging.Disable() // as main does
	goleak.VerifyTestMain(postgrestest.Share(m))
}

// Most tests need these functions of the rig.
var (
	answers     = nodetest.Answers
	file        = nodetest.WriteFile
	freeAddress = nodetest.FreeAddress
	rewrite     = nodetest.RewriteFile
	until       = nodetest.Until
)

// variables are the whole environment of a command that runs in this process.
type variables []string

// patient commands wait for an origin and a Redis that a busy machine stalls.
var patient = variables{
	"TENANTRY_ORIGIN_TIMEOUT=1m", "TENANTRY_COHERENCE_PROOF_TTL=1m", "TENANTRY_COHERENCE_BOUND=2m",
}

func (v variables) with(more ...string) variables { return slices.Concat(v, more) }

// result is the outcome of a command line.
type result struct {
	status    int
	out, errs string
}

// tenantry runs a command line without variables to its end.
func tenantry(in string, args ...string) result { return variables{}.tenantry(in, args...) }

func (v variables) tenantry(in string, args ...string) result {
	return v.launch(context.Background(), in, args...).wait()
}

// expect checks the exit status, and that both outputs contain a text.
func (r result) expect(t *testing.T, status int, out, errs string) {
	t.Helper()
	if r.status != status || !strings.Contains(r.out, out) || !strings.Contains(r.errs, errs) {
		t.Errorf("got status %d\n%s\n%s\nwant %d, %q and %q", r.status, r.out, r.errs, status, out, errs)
	}
}

// background is a command that runs in this process.
type background struct {
	out, errs lockedBuffer
	hups      chan os.Signal
	ended     chan int
}

// launch starts a command. The end of ctx stops it, as Ctrl-C does.
func (v variables) launch(ctx context.Context, in string, args ...string) *background {
	if args == nil {
		args = []string{} // for nil, cobra takes the arguments of the test binary
	}
	b := &background{hups: make(chan os.Signal, 1), ended: make(chan int, 1)}
	env := environment{variables: v, catchHangups: func() <-chan os.Signal { return b.hups }}
	go func() { b.ended <- run(ctx, env, args, strings.NewReader(in), &b.out, &b.errs) }()
	return b
}

func (b *background) wait() result {
	status := <-b.ended
	return result{status, b.out.String(), b.errs.String()}
}

// start runs a command without variables until the end of the test, and expects status 0.
func start(t *testing.T, args ...string) *background {
	t.Helper()
	return variables{}.start(t, args...)
}

func (v variables) start(t *testing.T, args ...string) *background {
	t.Helper()
	b := v.launch(t.Context(), "", args...)
	t.Cleanup(func() {
		if got := b.wait(); got.status != 0 {
			t.Errorf("%s ended with status %d:\n%s", args[0], got.status, got.errs)
		}
	})
	return b
}

// holdRequest begins a request and withholds its body. A node that drains cannot stop before the
// caller closes the connection.
func holdRequest(t *testing.T, rpc string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", rpc)
	if err != nil {
		t.Fatal(err)
	}
	fmt.Fprint(conn, "POST /tenantry.v1.CacheService/Get HTTP/1.1\r\nHost: node\r\n"+
		"Content-Type: application/json\r\nContent-Length: 9\r\nExpect: 100-continue\r\n\r\n")
	if line, err := bufio.NewReader(conn).ReadString('\n'); !strings.Contains(line, "100 Continue") {
		_ = conn.Close()
		t.Fatalf("%q, %v", line, err)
	}
	return conn
}

// readPage returns the body of a page with any status, or nothing.
func readPage(url string) string {
	body, _ := nodetest.Fetch(url)
	return body
}

// stack is a node with its Redis and sample origin. A stall of the machine causes no doubt, no
// timeout of the origin, and no STALE answer.
type stack struct{ server, admin, redis, config string }

func newStack(t *testing.T, env ...string) stack {
	t.Helper()
	redis := redistest.Start(t).Addr()
	origin, rpc, admin := freeAddress(t), freeAddress(t), freeAddress(t)
	config := file(t, "tenantry.yaml", fmt.Sprintf(`
node: {name: node-1}
listen: {rpc: %q, admin: %q, gossip: "127.0.0.1:0"}
redis: {addresses: [%q], password: ""}
origin: {url: "http://%s", timeout: 1m, soft_timeout: 0s}
coherence: {proof_ttl: 1m, bound: 2m}
tenants: {preload: ["123"]}
`, rpc, admin, redis, origin))
	start(t, "sample-wrapper", "--listen", origin, "--redis", redis, "--latency", "0s", "--tenants",
		"3")
	until(t, "the origin serves", func() bool { return answers("http://" + origin + "/") })
	variables(env).start(t, "serve", "--config", config)
	until(t, "the node is ready", func() bool { return answers("http://" + admin + "/readyz") })
	return stack{"http://" + rpc, admin, redis, config}
}

type lockedBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}
