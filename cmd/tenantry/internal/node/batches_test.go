package node

import (
	"bufio"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
)

func withRESP(cfg *config.Config) {
	cfg.Listen.RESP = config.Address(cfg.Listen.RPC.Host() + ":6380")
}

// batchReader reads the users of a tenant at a node, and returns how many values it got.
type batchReader func(c *testCluster, n *testNode, tenant string, keys []string) int

func batchGet(c *testCluster, n *testNode, tenant string, keys []string) (values int) {
	req := &tenantryv1.BatchGetRequest{Tenant: tenant}
	for _, key := range keys {
		req.Items = append(req.Items, &tenantryv1.BatchGetItem{Kind: "user", Key: key})
	}
	res, err := tenantryv1connect.NewCacheServiceClient(&http.Client{Transport: c.transport},
		"http://"+n.RPC(), connect.WithProtoJSON()).BatchGet(c.Context(), req)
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
		conn, err := c.outside.dial(c.Context(), "tcp", n.RESP())
		if err != nil {
			c.Error(err)
			return 0
		}
		defer conn.Close()
		commands := []byte(prefix)
		for _, key := range keys {
			commands = fmt.Appendf(commands, format, tenant+":user:"+key)
		}
		_, _ = conn.Write(append(commands, "\r\nPING\r\n"...))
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
				inBubble(t, 3, func(c *testCluster) { testColdBatches(c, read, place == "owner") }, withRESP)
			})
		}
	}
}

func testColdBatches(c *testCluster, read batchReader, atOwner bool) {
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
			keys[i] = fmt.Sprint(slowKey, batch, "-", i)
		}
		batches.Go(func() { values.Add(int64(read(c, n, tenant, keys))) })
	}
	for i := range 5 {
		<-time.After(time.Second)
		sent := time.Now()
		_, err := n.client.Get(c.Context(), tenant, "user", fmt.Sprint(slowKey, i))
		if took := time.Since(sent); err != nil || took > 400*time.Millisecond {
			c.Errorf("a single read: %v after %v", err, took)
		}
	}
	batches.Wait()
	if took := time.Since(began); values.Load() != 800 || took > 11*time.Second {
		c.Errorf("%d of 800 values after %v", values.Load(), took)
	}
}
