package resp_test

import (
	"bufio"
	"context"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/handlertest"
	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/rpc/resp"
	"github.com/tenantry/tenantry/rpc/rpctest"
	"github.com/tenantry/tenantry/shard"
)

// harness is a server on loopback.
type harness struct {
	node     *rpctest.Node
	listener net.Listener
	address  string
	pipes    *pipes // replaces address in a bubble
	registry *prometheus.Registry
	stop     func()
}

func serve(t testing.TB, change func(*rpc.Config)) *harness {
	t.Helper()
	h := &harness{node: rpctest.NewNode(t), registry: prometheus.NewRegistry()}
	cfg := handlertest.Config(h.node, "n1")
	cfg.Process.Version = "v1"
	cfg.Registerer = h.registry
	cfg.ProofTTL = time.Hour // a busy machine loses no proof
	if change != nil {
		change(&cfg)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	h.listener, h.address = l, l.Addr().String()
	h.stop = run(t, resp.New(l, rpc.NewHandler(cfg).Redis(), nil))
	return h
}

// run runs a part of a node until stop or the end of the test.
func run(t testing.TB, part interface{ Run(context.Context) error }) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- part.Run(ctx) }()
	stop = func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		done <- nil
	}
	t.Cleanup(stop)
	return stop
}

// serveBeside returns a node that owns no tenant, and the node that owns all of them. It needs a
// bubble, because in real time the first node gives up on an owner that stalls for 300 ms.
func serveBeside(t *testing.T) (h *harness, owner *rpctest.Node) {
	t.Helper()
	owner, beside := startOwner(t)
	return serveInBubble(t, beside), owner
}

// serveInBubble is serve without sockets.
func serveInBubble(t *testing.T, change func(*rpc.Config)) *harness {
	n, p, stop := servePipes(t, change)
	return &harness{node: n, pipes: p, stop: stop}
}

// startOwner returns a node, and a change that lets another one forward all tenants to it.
func startOwner(t testing.TB) (owner *rpctest.Node, beside func(*rpc.Config)) {
	owner = rpctest.NewNode(t)
	network := new(rpctest.Network)
	network.Serve("owner", rpc.NewHandler(handlertest.Config(owner, "owner")))
	others := peers.New(handlertest.PeersConfig("n1", network))
	run(t, others)
	return owner, func(c *rpc.Config) {
		c.Cluster.Peers = others
		c.Node.(*rpctest.Node).SetView(rpctest.View{Others: []shard.Peer{{
			ID: "owner", Name: "owner", URL: "http://owner", BusLive: true,
		}}})
	}
}

func fresh(value string) cache.Answer {
	return cache.Answer{
		Value: []byte(value), Age: 1500 * time.Millisecond, Version: 7, Versioned: true,
		AsOf: time.Minute, TTL: time.Hour,
	}
}

// client is a connection without a library.
type client struct {
	testing.TB
	net.Conn

	in *bufio.Reader
}

func (h *harness) dial(t testing.TB) *client {
	t.Helper()
	if h.pipes != nil {
		c := h.pipes.dial(t)
		t.Cleanup(func() { _ = c.Close() })
		_ = c.SetDeadline(time.Now().Add(time.Minute))
		return c
	}
	c, err := net.Dial("tcp", h.address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(time.Minute)) // a busy machine can be very slow
	return &client{t, c, bufio.NewReader(c)}
}

func (c *client) send(text string) {
	c.Helper()
	if _, err := io.WriteString(c, text); err != nil {
		c.Fatal(err)
	}
}

// want sends a command, and compares its reply in the format of the method reply.
func (c *client) want(command, reply string) {
	c.Helper()
	c.send(command + "\r\n")
	if got := strings.TrimSpace(c.reply()); got != reply {
		c.Errorf("%s\n got %s\nwant %s", command, got, reply)
	}
}

// play sends the commands of a file in testdata. Each reply stands below its command.
func (c *client) play(file string) {
	c.Helper()
	text, err := os.ReadFile("testdata/" + file)
	if err != nil {
		c.Fatal(err)
	}
	command := ""
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSuffix(line, "\n")
		if next, ok := strings.CutPrefix(line, "> "); ok {
			command = next
		} else if line != "" {
			c.want(command, line)
		}
	}
}

// reply reads a reply. A text is returned as it is, and all other replies with the first byte that
// they have in the protocol. The end of the connection is an error in the same form.
func (c *client) reply() string {
	c.Helper()
	line, err := c.in.ReadString('\n')
	if err != nil {
		return err.Error()
	}
	line = strings.TrimSuffix(line, "\r\n")
	n := 0
	for _, digit := range line[1:] {
		if digit < '0' || digit > '9' {
			return line
		}
		n = 10*n + int(digit-'0')
	}
	switch line[0] {
	case '$', '=':
		text := make([]byte, n+2)
		if _, err := io.ReadFull(c.in, text); err != nil {
			return err.Error()
		}
		return string(text[:n])
	case '%':
		n *= 2
	case '*', '~', '>':
	default:
		return line
	}
	values := make([]string, n)
	for i := range values {
		values[i] = c.reply()
	}
	return line[:1] + "[" + strings.Join(values, " ") + "]"
}

// wantEnd checks that the server closes the connection.
func (c *client) wantEnd() {
	c.Helper()
	if got := c.reply(); got != "EOF" && !strings.Contains(got, "reset") {
		c.Errorf("got %s, want the end of the connection", got)
	}
}
