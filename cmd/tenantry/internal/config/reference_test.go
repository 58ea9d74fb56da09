package config_test

import (
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
)

// Markers around the generated part of the reference.
const (
	referenceBegin = "<!-- keys: written by UPDATE=1 go test -run TestReference " +
		"./cmd/tenantry/internal/config -->\n"
	referenceEnd = "<!-- end of keys -->\n"
)

func TestReferenceIsUpToDate(t *testing.T) {
	const file = "../../../../docs/configuration.md"
	var reference strings.Builder
	if err := config.Reference(&reference); err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	head, rest, begun := strings.Cut(string(data), referenceBegin)
	old, tail, ended := strings.Cut(rest, referenceEnd)
	if !begun || !ended {
		t.Fatalf("%s has no lines\n%s%s", file, referenceBegin, referenceEnd)
	}
	want := "\n" + reference.String()
	if os.Getenv("UPDATE") != "" {
		if err := os.WriteFile(file, []byte(head+referenceBegin+want+referenceEnd+tail),
			0o600); err != nil {
			t.Fatal(err)
		}
		return
	}
	if diff := cmp.Diff(want, old); diff != "" {
		t.Errorf("run UPDATE=1 go test -run TestReference ./cmd/tenantry/internal/config "+
			"(-want +file):\n%s", diff)
	}
}

func TestReferenceHasEveryKey(t *testing.T) {
	var reference strings.Builder
	if err := config.Reference(&reference); err != nil {
		t.Fatal(err)
	}
	rows := map[string]string{}
	for line := range strings.Lines(reference.String()) {
		if key, _, ok := strings.Cut(strings.TrimPrefix(line, "| `"), "` |"); ok {
			rows[key] = line
		}
	}
	for key := range strictyaml.Keys(config.Default()) {
		if row := rows[key.Path]; row == "" || !strings.Contains(row, key.Tag.Get("doc")) {
			t.Errorf("%s: the row is %q", key.Path, row)
		}
		// The page states this rule in place of a list of variables.
		want := "TENANTRY_" + strings.ToUpper(strings.ReplaceAll(key.Path, ".", "_"))
		if got := config.Variable(key.Path); got != want {
			t.Errorf("%s has the variable %s, want %s", key.Path, got, want)
		}
	}
	for key, part := range map[string]string{
		"origin.timeout":                       "1ms to 5m | `2s`",
		"limits.overrides.TENANT.tenant_bytes": "64KiB to 1TiB |  | maximum memory",
		"redis.addresses":                      "list of host:port or URL | `[127.0.0.1:6379]`",
		"tenants.idle_timeout":                 "| `2h` |",
	} {
		if !strings.Contains(rows[key], part) {
			t.Errorf("%s: no %q in %q", key, part, rows[key])
		}
	}
}
