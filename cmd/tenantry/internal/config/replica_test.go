package config_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

const (
	asReplica     = "redis: {mode: none}\n"
	withoutTopics = "kinds: {preset: postgres, overrides: {role: {items: {a: {permissions: [b]}}}}}\n"
)

func TestReplicaIgnoresTheCluster(t *testing.T) {
	for name, c := range map[string]struct {
		file, unused string
		environ      []string
	}{
		"the mode in a variable": {environ: []string{"TENANTRY_REDIS_MODE=none"}},
		"the mode in capitals":   {file: "redis: {mode: None}"},
		"gossip without a key":   {file: asReplica + "listen: {gossip: ':7946'}"},
		"the port of the gossip": {file: asReplica + "listen: {rpc: '127.0.0.1:7946'}"},
		"short proofs":           {file: asReplica + "coherence: {proof_ttl: 1s}"},
		"written defaults":       {file: asReplica + "cluster: {join: [], expect: 1}"},
		"variables of a platform": {file: asReplica, environ: []string{
			"REDIS_URL=redis://cache/3", "REDIS_PORT=x", "REDIS_DB=3", "TENANTRY_LISTEN_GOSSIP=:7946",
		}},
		"missing secrets": {
			file:   "redis: {mode: none, addresses: ['${UNSET}'], password_file: missing}",
			unused: "redis.addresses, redis.password_file",
		},
		"sizes of a cluster": {
			file:   asReplica + "cluster: {expect: 3, drain_linger: 5s}\nring: {replicas: 3}",
			unused: "cluster.expect, ring.replicas",
		},
	} {
		t.Run(name, func(t *testing.T) {
			cfg, err := config.Options{}.Parse("f.yaml", []byte(withoutTopics+c.file), c.environ)
			if err != nil || !cfg.IsReplica() {
				t.Fatalf("no replica: %v", err)
			}
			var want []string
			if c.unused != "" {
				want = []string{"these keys have no effect with redis.mode none: " + c.unused}
			}
			got := slices.Concat(cfg.Slips, config.Insecure(cfg), cfg.AddressNotes(), cfg.Redis.Warnings())
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("notes (-want +got):\n%s", diff)
			}
		})
	}
}

func TestReplicaRefusals(t *testing.T) {
	for file, want := range map[string]string{
		"":                      "set kinds.preset to postgres",
		"kinds: {preset: saas}": "these kinds have topics: credit-config, role,",
		withoutTopics + "cluster: {join: ['seed:7946']}": "replicas know nothing of each other",
		withoutTopics + "cluster: {nodes: 2}":            "cluster.nodes",
	} {
		_, err := config.Options{}.Parse("f.yaml", []byte(asReplica+file), nil)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", file, err, want)
		}
	}
}

func TestReplicaStillProtectsClients(t *testing.T) {
	cfg, err := config.Options{}.Parse("f.yaml",
		[]byte(asReplica+withoutTopics+"listen: {rpc: ':7070'}"), nil)
	if err != nil {
		t.Fatal(err)
	}
	if got := config.Insecure(cfg); len(got) != 1 || !strings.Contains(got[0], "set auth.mode") {
		t.Errorf("got %q", got)
	}
}
