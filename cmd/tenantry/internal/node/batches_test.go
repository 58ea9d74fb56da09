package node

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/cache/origin"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc/resp"
)

// slowUsers is an HTTP origin that answers each read of a user after 100 ms.
type slowUsers struct{}

func (slowUsers) RoundTrip(*http.Request) (*http.Response, error) {
	<-time.After(100 * time.Millisecond)
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("{}"))}, nil
}

func (slowUsers) Map(doc []byte) (key string, value []byte, version uint64, versioned bool,
	err error) {
	return "", doc, 0, false, nil
}

// pipeListener accepts the connections of dial.
type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (p *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipeListener) Close() error {
	p.once.Do(func() { close(p.closed) })
	return nil
}

func (p *pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

// batchReader reads the users of a tenant at a node, and returns how many values it got.
type batchReader func(c *testCluster, n *testNode, tenant string, keys []string) int

func batchGet(c *testCluster, n *testNode, tenant string, keys []string) (values int) {
	req := &tenantryv1.BatchGetRequest{Tenant: tenant}
	for _, key := range keys {
		req.Items = append(req.Items, &tenantryv1.BatchGetItem{Kind: "user", Key: key})
	}
	res, err := tenantryv1connect.NewCacheServiceClient(&http.Client{Transport: c.hosts},
		"http://"+n.rpcAddr, connect.WithProtoJSON()).BatchGet(c.Context(), req)
	if err != nil {
		c.Error(err)
	}
	for _, r := range res.GetResults() {
		if len(r.GetValue()) > 0 {
			values++
		}
	}
	return values
}

// redisCommands returns a reader that sends a prefix, and each key in a format.
func redisCommands(prefix, format string) batchReader {
	return func(c *testCluster, n *testNode, tenant string, keys []string) (values int) {
		l := &pipeListener{conns: make(chan net.Conn, 1), closed: make(chan struct{})}
		ctx, cancel := context.WithCancel(c.Context())
		var server sync.WaitGroup
		server.Go(func() { _ = resp.New(l, n.handler.Redis(), nil).Run(ctx) })
		defer server.Wait()
		defer cancel()
		conn, other := net.Pipe()
		defer conn.Close()
		l.conns <- other
		commands := []byte(prefix)
		for _, key := range keys {
			commands = fmt.Appendf(commands, format, tenant+":user:"+key)
		}
		server.Go(func() { _, _ = conn.Write(append(commands, "\r\nPING\r\n"...)) })
		for lines := bufio.NewScanner(conn); lines.Scan() && lines.Text() != "+PONG"; {
			if lines.Text() == "{}" {
				values++
			}
		}
		return values
	}
}

// Sixteen cold batches of one tenant need five times the origin's timeout. All items arrive, and
// single reads of the tenant pass them.
func TestColdBatches(t *testing.T) {
	for protocol, read := range map[string]batchReader{
		"BatchGet": batchGet, "MGET": redisCommands("MGET", " %s"),
		"pipeline": redisCommands("", "GET %s\r\n"),
	} {
		for _, place := range []string{"owner", "other node"} {
			t.Run(protocol+" at "+place, func(t *testing.T) {
				inBubble(t, 0, func(c *testCluster) { testColdBatches(c, read, place == "owner") })
			})
		}
	}
}

func testColdBatches(c *testCluster, read batchReader, atOwner bool) {
	for i := range 3 {
		reader, err := origin.New(origin.Config{
			URL: "http://origin", Wrap: func(http.RoundTripper) http.RoundTripper { return slowUsers{} },
		}, []origin.Kind{{Name: "user", ItemPath: "/{tenant}/{key}", Document: slowUsers{}}},
			slog.New(slog.DiscardHandler), nil)
		if err != nil {
			c.Fatal(err)
		}
		c.users = reader
		c.start(i + 1)
	}
	c.awaitRing(10 * time.Second)
	tenant, n := c.ownedBy(c.nodes[0], c.nodes[1]), c.nodes[2]
	if atOwner {
		n = c.nodes[0]
	}

	began := time.Now()
	var values atomic.Int64
	var batches sync.WaitGroup
	for batch := range 16 {
		keys := make([]string, 50)
		for i := range keys {
			keys[i] = fmt.Sprint(batch, "-", i)
		}
		batches.Go(func() { values.Add(int64(read(c, n, tenant, keys))) })
	}
	for i := range 5 {
		<-time.After(time.Second)
		sent := time.Now()
		_, err := n.client.Get(c.Context(), tenant, "user", fmt.Sprint("single-", i))
		if took := time.Since(sent); err != nil || took > 400*time.Millisecond {
			c.Errorf("a single read: %v after %v", err, took)
		}
	}
	batches.Wait()
	if took := time.Since(began); values.Load() != 800 || took > 11*time.Second {
		c.Errorf("%d of 800 values after %v", values.Load(), took)
	}
}
