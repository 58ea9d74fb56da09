package config_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

func TestKindOverridesReload(t *testing.T) {
	running := parse(t, "kinds: {overrides: {role: {ttl: 10m}}}")
	moved := parse(t, "\nkinds:\n  overrides:\n    role:\n      ttl: '10m' # shorter")
	if _, taken, _ := config.Reload(running, moved); len(taken) > 0 {
		t.Errorf("the same overrides on other lines change %v", taken)
	}
	next := parse(t, "", "TENANTRY_KINDS_OVERRIDES={config: {enabled: false}}")
	merged, taken, _ := config.Reload(running, next)
	set, err := merged.Kinds.Set()
	if err != nil || !slices.Equal(taken, []string{"kinds.overrides"}) || set.Kind("config") != nil {
		t.Errorf("the kind config is not removed: taken %v, error %v", taken, err)
	}
}

func TestKindOverridesWithHeaders(t *testing.T) {
	folder := t.TempDir()
	key := filepath.Join(folder, "key")
	if err := os.WriteFile(key, []byte("s3cret"), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := config.Options{}.Parse(filepath.Join(folder, "c.yaml"),
		[]byte("kinds: {overrides: {role: {origin: {headers: {A: s3cret, B: {file: key}}}}}}"), nil)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Contains(c.Files(), key) {
		t.Errorf("a node watches %v, but not %s", c.Files(), key)
	}
	var shown strings.Builder
	config.Show(&shown, c)
	parse(t, shown.String())
	set, _ := c.Kinds.Set()
	set.Show(&shown)
	if text := shown.String(); strings.Contains(text, "s3cret") || strings.Count(text, key) != 2 {
		t.Errorf("want the path twice and no secret:\n%s", text)
	}
	if value, _ := set.Kind("role").Headers()["A"].Value(); value != "s3cret" {
		t.Errorf("the header is %q after printing", value)
	}
}
