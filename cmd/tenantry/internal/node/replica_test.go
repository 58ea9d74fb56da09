package node_test

import (
	"context"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node"
)

func TestReplicaFollowsTablesBehindAService(t *testing.T) {
	s := newDatabaseStack(t, "mode: none", "")
	s.followChanges()
}

func TestMissingDefaultRedisHintsAtTheMode(t *testing.T) {
	cfg := newDatabaseStack(t, "mode: none", outboxQuery).loaded
	cfg.Redis = config.Default().Redis
	cfg.Listen.Gossip = "127.0.0.1:0"
	refuse := func(context.Context, string, string) (net.Conn, error) {
		return nil, syscall.ECONNREFUSED
	}
	s := &stack{T: t, logs: new(node.LogBuffer), client: &http.Client{Transport: &http.Transport{}}}
	var err error
	s.node, err = node.New(&cfg, "test", s.logs.Logger(), node.Environment{Dial: refuse})
	if err != nil {
		t.Fatal(err)
	}
	s.run()
	s.until("the log has the hint", func() bool {
		return strings.Contains(s.logs.String(), "redis: {mode: none}")
	})
}
