package config_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/rpc/server/tlstest"
)

func TestReload(t *testing.T) {
	running := parse(t, "limits: {overrides: {acme: {tenant_bytes: 1MiB}}}\ntenants: {preload: [a]}\n")
	next := parse(t, `
limits: {tenant_bytes: 2MiB, node_bytes: 2GiB, overrides: {acme: {tenant_bytes: 3MiB}}}
listen: {rpc: "127.0.0.1:1"}
telemetry: {log_level: debug}
`)
	before := parse(t, "limits: {overrides: {acme: {tenant_bytes: 1MiB}}}\ntenants: {preload: [a]}\n")
	merged, taken, restart := config.Reload(running, next)
	if diff := cmp.Diff([]string{"limits.tenant_bytes", "limits.node_bytes", "limits.overrides",
		"telemetry.log_level"}, taken); diff != "" {
		t.Errorf("taken (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff([]string{"listen.rpc", "tenants.preload"}, restart); diff != "" {
		t.Errorf("restart (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff(before, running); diff != "" {
		t.Errorf("the running configuration changed:\n%s", diff)
	}
	want := *running
	want.Limits, want.Telemetry.LogLevel = next.Limits, "debug"
	if diff := cmp.Diff(&want, merged); diff != "" {
		t.Errorf("merged (-want +got):\n%s", diff)
	}
	if _, taken, restart := config.Reload(merged, merged); taken != nil || restart != nil {
		t.Errorf("without a change: %q, %q", taken, restart)
	}
}

// Encryption cannot start or end in a running node, but its keys can change.
func TestReloadSecretKeys(t *testing.T) {
	none := parse(t, "{}")
	one := parse(t, "cluster: {secret_keys: [aHVudGVyMmh1bnRlcjJodQ==]}")
	two := parse(t, "cluster: {secret_keys: [aHVudGVyMmh1bnRlcjJodQ==, aHVudGVyM2h1bnRlcjNodQ==]}")
	for _, test := range []struct {
		running, next, want *config.Config
		restart             bool
	}{
		{none, one, none, true}, {one, none, one, true}, {one, two, two, false}, {two, one, one, false},
	} {
		merged, taken, restart := config.Reload(test.running, test.next)
		if !cmp.Equal(merged, test.want) || len(restart) > 0 != test.restart ||
			len(taken) > 0 == test.restart {
			t.Errorf("%d to %d keys: taken %q, restart %q", len(test.running.Cluster.SecretKeys),
				len(test.next.Cluster.SecretKeys), taken, restart)
		}
	}
}

func TestFiles(t *testing.T) {
	folder := t.TempDir()
	crm, err := os.ReadFile("../kinds/crm.yaml")
	if err != nil {
		t.Fatal(err)
	}
	named := strings.Replace(string(crm), "origin: {", "origin: {headers: {X-Key: {file: key}}, ", 1)
	for name, text := range map[string]string{
		"key": "x", "token": "x", "kinds.yaml": named, "keys.json": keys,
	} {
		if err := os.WriteFile(filepath.Join(folder, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c, err := config.Options{}.Parse(filepath.Join(folder, "tenantry.yaml"), []byte(`
origin: {token_file: token, headers: {X-Other: {file: key}}}
kinds: {file: kinds.yaml}
auth: {mode: jwt, jwt: {issuer: i, audience: a, jwks: keys.json}}
`), nil)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, f := range c.Files() {
		got = append(got, filepath.Base(f))
	}
	want := []string{"token", "kinds.yaml", "keys.json", "key", "key"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestReloadableKeysExist(t *testing.T) {
	var all []string
	for key := range strictyaml.Keys(config.Default()) {
		all = append(all, key.Path)
	}
	for _, start := range config.ReloadableKeys() {
		if !slices.ContainsFunc(all, func(key string) bool { return strings.HasPrefix(key, start) }) {
			t.Errorf("no key begins with %s", start)
		}
	}
}

func TestReloadEndsARestrictionOnlyIfTheFileSaysSo(t *testing.T) {
	authority := tlstest.NewAuthority(t.TempDir())
	pair := authority.Issue("localhost")
	encrypted := fmt.Sprintf("tls:\n  cert: %s\n  key: %s\n", pair.Cert, pair.Key)
	mutual := encrypted + "  client_ca: " + authority.File + "\n"
	kindsFile := filepath.Join(t.TempDir(), "kinds.yaml")
	if err := os.WriteFile(kindsFile, []byte("kinds: [{name: role, items: {}}]"), 0o600); err != nil {
		t.Fatal(err)
	}
	ownKinds := "kinds:\n  file: " + kindsFile + "\n"
	const (
		jwt      = "auth: {mode: jwt, jwt: {issuer: a, audience: b, jwks: 'https://localhost/keys'}}\n"
		saas     = "kinds: {preset: saas}\n"
		roles    = "kinds:\n  preset: postgres\n  overrides:\n    role: {items: {}}\n"
		plan     = "    plan: {items: {}}\n"
		costs    = "  overrides: {credit-config: {items: {}}}"
		accepted = "<nil>"
	)
	for _, test := range []struct{ running, next, want string }{
		{jwt, "{}", "auth.mode: is missing"},
		{jwt, "auth:", "auth.mode: is missing"},
		{jwt, "auth: {mode: none}", accepted},
		{mutual, encrypted, "without a certificate"},
		{mutual, mutual + "  client_auth: none", accepted},
		{mutual, jwt + mutual, accepted},
		{jwt + mutual + "  client_auth: require", jwt + mutual, "without a certificate"},
		{jwt + mutual + "  client_auth: require", jwt + mutual + "  client_auth: request", accepted},
		{saas + "decisions: {plan: true}", saas, accepted},
		{saas + "decisions: {plan: true}", saas + "decisions: {plan: false}", accepted},
		{saas, "{}", "decisions.plan: is missing"},
		{roles + plan, roles, "kinds.overrides.plan: is missing"},
		{roles + plan, roles + "    plan: {enabled: no}", accepted},
		{roles + plan + "decisions: {plan: true}", roles + plan, accepted},
		{roles + "    flag: {items: {}}", roles, accepted},
		{ownKinds + costs, ownKinds, "would lose credit-config"},
		{ownKinds + costs, ownKinds + "  overrides: {credit-config: {enabled: false}}", accepted},
	} {
		running := parse(t, test.running)
		next, err := config.Options{Running: running}.Parse("c.yaml", []byte(test.next), nil)
		if err == nil {
			before, _ := running.Kinds.Set()
			after, _ := next.Kinds.Set()
			err = next.CheckLostInputs(before, after)
		}
		if !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("from\n%s\nto\n%s\ngot %v, want %s", test.running, test.next, err, test.want)
		}
	}
}
