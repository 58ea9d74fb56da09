package main

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
)

func TestSIGHUPReloadsConfiguration(t *testing.T) {
	t.Parallel()
	rpc := freeAddress(t)
	head := fmt.Sprintf(`listen: {rpc: %q, admin: %q, gossip: "127.0.0.1:0"}
redis: {addresses: [%q]}
`, rpc, freeAddress(t), freeAddress(t))
	path := file(t, "tenantry.yaml", head)
	node := nodetest.Spawn(t, nil, nodetest.Binary(t), "serve", "--config", path)
	node.AwaitOutput("msg=serving")

	for _, step := range []struct{ name, config, want string }{
		{"no change", "", `msg="configuration reloaded" keys=[]`},
		{"limits", "limits: {tenant_bytes: 1MiB, overrides: {acme: {tenant_origin_concurrency: 2}}}\n",
			`keys="[limits.tenant_bytes limits.overrides]"`},
		{"mistakes", "limits: {tenant_bytes: 1}\n", "tenantry.yaml:3: limits.tenant_bytes"},
		{"log level", "telemetry: {log_level: error}\n", `level=INFO msg="configuration reloaded" ` +
			`keys="[limits.tenant_bytes limits.overrides telemetry.log_level]"`},
		{"log level again", "telemetry: {log_level: debug}\n", "keys=[telemetry.log_level]"},
	} {
		t.Log(step.name)
		rewrite(t, path, head+step.config)
		node.Send(syscall.SIGHUP)
		node.Send(syscall.SIGHUP) // at the same time
		node.AwaitOutput(step.want)
	}

	held := holdRequest(t, rpc)
	defer held.Close()
	rewrite(t, path, head+"limits: {tenant_bytes: 2MiB}\ntelemetry: {log_level: debug}\n")
	node.Send(syscall.SIGTERM)
	node.AwaitOutput(`msg="handed over"`)
	node.Send(syscall.SIGHUP)
	node.AwaitOutput("keys=[limits.tenant_bytes]") // a draining node reloads
	_ = held.Close()
	if state, err := node.Wait(); err != nil || !state.Success() {
		t.Errorf("the node ended with %v, %v", state, err)
	}
}

// Two nodes rotate the key of their gossip. A third one then joins with the new key alone.
func TestGossipKeysRotate(t *testing.T) {
	t.Parallel()
	before, after := "aHVudGVyMmh1bnRlcjJodQ==", "aHVudGVyM2h1bnRlcjNodQ=="
	gossip := []string{freeAddress(t), freeAddress(t), freeAddress(t)}
	text := func(i int, keys string) string {
		return fmt.Sprintf(`node: {name: node-%d}
listen: {rpc: %q, admin: %q, gossip: %q}
cluster: {join: [%q], secret_keys: [%s]}
redis: {addresses: ["127.0.0.1:1"]}
`, i, "127.0.0.1:0", "127.0.0.1:0", gossip[i], gossip[0], keys)
	}
	var nodes []*background
	var paths []string
	for i := range 2 {
		paths = append(paths, file(t, "tenantry.yaml", text(i, before)))
		nodes = append(nodes, start(t, "serve", "--config", paths[i]))
	}
	logged := func(text string, times int) func() bool {
		return func() bool {
			return !slices.ContainsFunc(nodes, func(n *background) bool {
				return strings.Count(n.errs.String(), text) < times
			})
		}
	}
	until(t, "the nodes see each other", logged("state=joining", 1))
	for i, keys := range []string{before + ", " + after, after + ", " + before, after} {
		for n, path := range paths {
			rewrite(t, path, text(n, keys))
			nodes[n].hups <- syscall.SIGHUP
		}
		until(t, "the nodes have the keys "+keys, logged("keys=[cluster.secret_keys]", i+1))
	}
	start(t, "serve", "--config", file(t, "tenantry.yaml", text(2, after)))
	until(t, "the third node has joined", logged("msg=\"member changed\" node=node-2", 1))
	for _, n := range nodes {
		if log := n.errs.String(); strings.Contains(log, "reason=key") {
			t.Errorf("a node refused a key:\n%s", log)
		}
	}
}
