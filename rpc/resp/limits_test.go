package resp_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/handlertest"
	"github.com/tenantry/tenantry/rpc/resp"
	"github.com/tenantry/tenantry/rpc/rpctest"
)

func TestBrokenRequests(t *testing.T) {
	h := serve(t, nil)
	for request, want := range map[string]string{
		"*1\r\n$-2\r\n":                      "-ERR Protocol error: invalid bulk length",
		"*2\r\n$3\r\nGET\r\n$536870912\r\n":  "-ERR Protocol error: invalid bulk length",
		"*a\r\n":                             "-ERR Protocol error: invalid multibulk length",
		"*1\r\nx\r\n":                        "-ERR Protocol error: expected '$', got 'x'",
		"GET \"a\r\n":                        "-ERR Protocol error: unbalanced quotes in request",
		"PING\r\n*1\r\n$4\r\nPINGPING\r\n\r": "+PONG",
	} {
		c := h.dial(t)
		c.send(request)
		if got := c.reply(); got != want {
			t.Errorf("%q: got %s, want %s", request, got, want)
		}
		if want == "+PONG" {
			_ = c.reply()
		}
		c.wantEnd()
	}
	c := h.dial(t) // ends in the middle of a command
	c.send("*2\r\n$3\r\nGET\r\n$5\r\nab")
	if err := c.Conn.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	c.wantEnd()
}

// A client sends many commands before it reads the first reply. The reads wait together, and their
// replies have the order of the commands.
func TestPipeline(t *testing.T) {
	const reads = 50
	h := serve(t, func(c *rpc.Config) { c.Limits.Origin.Limit = func(string) int { return reads } })
	fill(h.node)
	var waiting sync.WaitGroup
	waiting.Add(reads)
	h.node.Wait = func(context.Context, rpctest.Entry) { // until all reads have begun
		waiting.Done()
		waiting.Wait()
	}
	c := h.dial(t)
	var all strings.Builder
	all.WriteString("PING\r\n")
	for i := range reads {
		key := "none" + strings.Repeat("x", i)
		all.WriteString("MULTI\r\nPTTL 123:user:" + key + "\r\nGET 123:user:" + key + "\r\nEXEC\r\n")
	}
	all.WriteString("PING\r\n")
	c.send(all.String())
	if got := c.reply(); got != "+PONG" {
		t.Error(got)
	}
	for range reads {
		if got := c.reply() + c.reply() + c.reply() + c.reply(); got != "+OK+QUEUED+QUEUED*[:-2 $-1]" {
			t.Error(got)
		}
	}
	if got := c.reply(); got != "+PONG" {
		t.Error(got)
	}
}

// pipes is a listener in memory.
type pipes struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (p *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipes) Close() error {
	p.once.Do(func() { close(p.closed) })
	return nil
}

func (p *pipes) Addr() net.Addr { return &net.TCPAddr{} }

func (p *pipes) dial(t testing.TB) *client {
	here, there := net.Pipe()
	p.conns <- there
	return &client{t, here, bufio.NewReader(here)}
}

// inBubble runs a test with a server in a bubble.
func inBubble(t *testing.T, change func(*rpc.Config),
	test func(t *testing.T, n *rpctest.Node, p *pipes)) {
	synctest.Test(t, func(t *testing.T) {
		n, p, stop := servePipes(t, change)
		test(t, n, p)
		stop()
	})
}

func servePipes(t *testing.T, change func(*rpc.Config)) (n *rpctest.Node, p *pipes, stop func()) {
	n = rpctest.NewNode(t)
	cfg := handlertest.Config(n, "n1")
	if change != nil {
		change(&cfg)
	}
	p = &pipes{conns: make(chan net.Conn), closed: make(chan struct{})}
	return n, p, run(t, resp.New(p, rpc.NewHandler(cfg).Redis(), nil))
}

// A client that does not read loses its connection. Others do not notice.
func TestUnreadReplies(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *rpctest.Node, p *pipes) {
		fill(n)
		lazy, other := p.dial(t), p.dial(t)
		start := time.Now()
		lazy.send("GET 123:role:large\r\n")
		other.want("GET 123:role:b", "2")
		if n, err := lazy.Write([]byte("PING\r\n")); err == nil {
			t.Errorf("%d bytes written", n)
		}
		if took := time.Since(start); took != 30*time.Second {
			t.Errorf("the connection ended after %v", took)
		}
		other.want("GET 123:role:b", "2")
		_ = other.Close()
	})
}

// A client that sends half a command loses its connection, but not one that is silent.
func TestSlowCommands(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, _ *rpctest.Node, p *pipes) {
		slow, silent := p.dial(t), p.dial(t)
		slow.send("*1\r\n$4\r\nPI")
		time.Sleep(29 * time.Second)
		slow.send("NG\r\n")
		if got := slow.reply(); got != "+PONG" {
			t.Error(got)
		}
		start := time.Now()
		slow.send("*1\r\n$4\r\nPI")
		slow.wantEnd()
		if took := time.Since(start); took != 30*time.Second {
			t.Errorf("the connection ended after %v", took)
		}
		time.Sleep(time.Hour)
		silent.want("PING", "+PONG")
		_ = silent.Close()
	})
}

// callers is a list of tokens that can change.
type callers struct {
	mu     sync.Mutex
	tokens map[string][]string // the tenants of each
}

func (c *callers) set(token string, tenants ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tokens[token] = tenants
}

func (c *callers) authenticate(_ context.Context, header http.Header) (*auth.Caller, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	token := strings.TrimPrefix(header.Get("Authorization"), "Bearer ")
	tenants, err := auth.ParseTenants(c.tokens[token])
	if len(c.tokens[token]) == 0 {
		return nil, auth.ErrUnknown
	}
	return &auth.Caller{Name: token, Tenants: tenants, Scope: auth.ScopeRead}, err
}

func TestAuthentication(t *testing.T) {
	tokens := &callers{tokens: map[string][]string{"one": {"123"}, "two": {"acme"}}}
	inBubble(t, func(c *rpc.Config) { c.Authenticate = tokens.authenticate },
		func(t *testing.T, n *rpctest.Node, p *pipes) {
			fill(n)
			c, other := p.dial(t), p.dial(t)
			other.want("AUTH two", "+OK")
			c.play("authentication.txt")
			c.send("HELLO 3\r\n")
			if got := c.reply(); got[0] != '%' {
				t.Error(got)
			}

			time.Sleep(time.Minute)
			c.want("GET 123:role:b", "2")
			start := time.Now()
			tokens.set("one", "123", "acme")
			c.wantEnd()
			if took := time.Since(start); took > 10*time.Second {
				t.Errorf("the connection had other permissions for %v", took)
			}
			tokens.set("two")
			other.wantEnd()
		})
}

func TestTokenMayEndWithANewline(t *testing.T) {
	tokens := &callers{tokens: map[string][]string{"one": {"123"}}}
	h := serve(t, func(c *rpc.Config) { c.Authenticate = tokens.authenticate })
	for token, want := range map[string]string{
		"one\n": "+OK", "one\r\n": "+OK", "one\nmore": "-WRONGPASS", "\n": "-WRONGPASS",
	} {
		c := h.dial(t)
		c.send(fmt.Sprintf("*2\r\n$4\r\nAUTH\r\n$%d\r\n%s\r\n", len(token), token))
		if got := c.reply(); !strings.HasPrefix(got, want) {
			t.Errorf("AUTH %q: got %s, want %s", token, got, want)
		}
	}
}

// A large command before AUTH is refused before it takes memory.
func TestLargeCommandsNeedAuthentication(t *testing.T) {
	tokens := &callers{tokens: map[string][]string{"one": {"123"}}}
	h := serve(t, func(c *rpc.Config) { c.Authenticate = tokens.authenticate })
	large := "*2\r\n$4\r\nECHO\r\n$100000\r\n" + strings.Repeat("x", 100_000) + "\r\n"
	c := h.dial(t)
	c.want("AUTH one", "+OK")
	c.send(large)
	if got := c.reply(); len(got) != 100_000 {
		t.Errorf("%d bytes", len(got))
	}
	c = h.dial(t)
	_, _ = io.WriteString(c, large) // may fail
	got := c.reply()
	if !strings.HasPrefix(got, "-ERR limit exceeded") && !strings.Contains(got, "reset") {
		t.Error(got)
	}
}

// A server that stops answers the command in progress.
func TestStop(t *testing.T) {
	h := serve(t, nil)
	fill(h.node)
	var begun atomic.Bool
	release := make(chan struct{})
	h.node.Wait = func(context.Context, rpctest.Entry) { begun.Store(true); <-release }
	busy, idle := h.dial(t), h.dial(t)
	idle.want("PING", "+PONG")
	busy.send("GET 123:user:none\r\n")
	for !begun.Load() {
		runtime.Gosched()
	}
	stopped := make(chan struct{})
	go func() { h.stop(); close(stopped) }()
	idle.wantEnd()
	close(release)
	if got := busy.reply(); got != "$-1" {
		t.Error(got)
	}
	busy.wantEnd()
	_, _ = idle.Close(), busy.Close()
	<-stopped
	// Ask the listener. A dial could reach any process that has taken the freed port.
	if err := h.listener.Close(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("the listener was still open: Close returned %v", err)
	}
}

var errPanic = errors.New("panic")

// A panic is the error of one command.
func TestPanic(t *testing.T) {
	h := serve(t, nil)
	h.node.Wait = func(context.Context, rpctest.Entry) { panic(errPanic) }
	c := h.dial(t)
	c.want("GET 123:user:b", "-ERR internal error")
	c.want("MGET 123:user:b", "-ERR internal error")
	c.want("TENANTRY.GET 123:user:b", "-ERR internal error")
	c.want("PING", "+PONG")
}

func usedBytes() int {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc + m.StackInuse)
}

// An idle connection takes little memory, although it has read.
func TestIdleConnections(t *testing.T) {
	h := serve(t, nil)
	fill(h.node)
	before := usedBytes()
	const conns = 400
	for range conns {
		c := h.dial(t)
		c.want("GET 123:role:b", "2")
		c.in = nil
	}
	if each := (usedBytes() - before) / conns; each > 16<<10 {
		t.Errorf("a connection takes %d bytes", each)
	}
}

// A client that sends mistakes all the time does not make the server collect their replies.
func TestFloodOfMistakes(t *testing.T) {
	h := serve(t, nil)
	c := h.dial(t)
	go func() { _, _ = io.WriteString(c, strings.Repeat("X\r\n", 20_000)) }()
	for range 20_000 {
		if got := c.reply(); !strings.HasPrefix(got, "-ERR unknown command 'X'") {
			t.Fatal(got)
		}
	}
}
