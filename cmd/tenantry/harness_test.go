package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/tenantry/tenantry/subscriber/redistest"
)

// asCommand is a variable that makes this binary the command tenantry.
const asCommand = "RUN_AS_TENANTRY"

// TestMain ignores SIGTERM outside of run: the signal that ends a command may arrive after run has
// stopped listening for it.
func TestMain(m *testing.M) {
	if os.Getenv(asCommand) != "" {
		main()
	}
	signal.Notify(make(chan os.Signal, 1), syscall.SIGTERM)
	goleak.VerifyTestMain(m)
}

// result is the outcome of a command line.
type result struct {
	status    int
	out, errs string
}

// tenantry runs a command line to its end.
func tenantry(in string, args ...string) result {
	var out, errs lockedBuffer
	if args == nil {
		args = []string{} // for nil, cobra takes the arguments of the test binary
	}
	status := run(args, strings.NewReader(in), &out, &errs)
	return result{status, out.String(), errs.String()}
}

// expect checks the exit status, and that both outputs contain a text.
func (r result) expect(t *testing.T, status int, out, errs string) {
	t.Helper()
	if r.status != status || !strings.Contains(r.out, out) || !strings.Contains(r.errs, errs) {
		t.Errorf("got status %d\n%s\n%s\nwant %d, %q and %q", r.status, r.out, r.errs, status, out, errs)
	}
}

// background is a command that runs until SIGTERM.
type background struct {
	out, errs lockedBuffer
	ended     chan int
}

// start starts a command. The cleanup stops it, if it has not ended by itself, and expects status
// 0.
func start(t *testing.T, args ...string) *background {
	t.Helper()
	b := &background{ended: make(chan int, 1)}
	go func() { b.ended <- run(args, strings.NewReader(""), &b.out, &b.errs) }()
	t.Cleanup(func() {
		terminate(t)
		if status := <-b.ended; status != 0 {
			t.Errorf("%s ended with status %d:\n%s", args[0], status, b.errs.String())
		}
	})
	return b
}

// terminate sends SIGTERM to this process, which ends the running commands.
func terminate(t *testing.T) {
	t.Helper()
	raise(t, syscall.SIGTERM)
}

// raise sends a signal to this process and waits until it has arrived. A late one would reach the
// command of the next test.
func raise(t *testing.T, s syscall.Signal) {
	t.Helper()
	// The signal would also reach the commands of parallel tests. Setenv panics in such a test.
	t.Setenv("TEST_RAISES_SIGNALS", "1")
	caught := make(chan os.Signal, 1)
	signal.Notify(caught, s)
	defer signal.Stop(caught)
	if err := syscall.Kill(os.Getpid(), s); err != nil {
		t.Fatal(err)
	}
	<-caught
}

// bePatient makes the commands of a test wait for an origin and a Redis that a busy machine stalls.
func bePatient(t *testing.T) {
	t.Helper()
	t.Setenv("TENANTRY_ORIGIN_TIMEOUT", "1m")
	t.Setenv("TENANTRY_COHERENCE_PROOF_TTL", "1m")
	t.Setenv("TENANTRY_COHERENCE_BOUND", "2m")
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

// until waits for a condition for at most a minute.
func until(t *testing.T, what string, condition func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	ticker := time.NewTicker(20 * time.Millisecond)
	defer ticker.Stop()
	for !condition() {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			t.Fatal("timed out waiting until " + what)
		}
	}
}

// answers reports whether a GET returns status 200.
func answers(t *testing.T, url string) bool {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	res, err := client.Do(req)
	if err != nil {
		return false
	}
	return res.Body.Close() == nil && res.StatusCode == http.StatusOK
}

func freeAddress(t *testing.T) string {
	t.Helper()
	return net.JoinHostPort("127.0.0.1", redistest.FreePort(t))
}

// file writes a file into a temporary folder and returns its path.
func file(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// stack is a node with its Redis and sample origin. A stall of the machine causes no doubt, no
// timeout of the origin, and no STALE answer.
type stack struct{ server, admin, redis, config string }

func newStack(t *testing.T) stack {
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
	until(t, "the origin serves", func() bool { return answers(t, "http://"+origin+"/") })
	start(t, "serve", "--config", config)
	until(t, "the node is ready", func() bool { return answers(t, "http://"+admin+"/readyz") })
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
