package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// TestNodeOutlivesReaderOfItsLog starts nodes whose log nobody reads: the pipe is full, or its
// reader has ended. They notice that Redis ends and returns, and SIGTERM ends them in order.
func TestNodeOutlivesReaderOfItsLog(t *testing.T) {
	t.Parallel()
	for _, full := range []bool{true, false} {
		t.Run(fmt.Sprintf("full %v", full), func(t *testing.T) {
			t.Parallel()
			redis := redistest.New(t)
			r, w, err := os.Pipe()
			if err != nil {
				t.Fatal(err)
			}
			if full {
				defer func() { _ = r.Close() }()
				_ = w.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
				for err == nil {
					_, err = w.Write(make([]byte, 1<<10))
				}
			} else {
				_ = r.Close()
			}
			admin := freeAddress(t)
			config := file(t, "tenantry.yaml", fmt.Sprintf(`
listen: {rpc: "127.0.0.1:0", admin: %q, gossip: "127.0.0.1:0"}
redis: {addresses: [%q], heartbeat: 100ms}
coherence: {proof_ttl: 300ms}
telemetry: {log_level: debug}
`, admin, redis.Addr()))
			c := exec.Command(nodetest.Binary(t), "serve", "--config", config)
			c.Stdout = w
			c.Stderr = w
			node := nodetest.SpawnCommand(t, c)
			_ = w.Close()
			degraded := func(want bool) func() bool {
				return func() bool {
					page := readPage("http://" + admin + "/readyz")
					return strings.Contains(page, `"ready":true`) &&
						strings.Contains(page, `"degraded":[]`) != want
				}
			}
			redis.Restart()
			until(t, "the node is ready", degraded(false))
			redis.Stop()
			until(t, "the node misses Redis", degraded(true))
			redis.Restart()
			until(t, "the node follows Redis again", degraded(false))
			if err := node.Stop(); err != nil {
				t.Errorf("the node ended with %v", err)
			}
		})
	}
}

func TestSecondSignalEndsTheProcess(t *testing.T) {
	t.Parallel()
	node := nodetest.Rig{Config: "cluster: {drain_linger: 10m, drain_timeout: 10m}"}.Start(t)
	defer holdRequest(t, strings.TrimPrefix(node.URL, "http://")).Close()
	node.Send(syscall.SIGINT)
	until(t, "the node drains", func() bool {
		return strings.Contains(readPage(node.Admin+"/readyz"), "draining")
	})
	if err := node.Stop(); fmt.Sprint(err) != "signal: terminated" {
		t.Errorf("the node ended with %v", err)
	}
}
