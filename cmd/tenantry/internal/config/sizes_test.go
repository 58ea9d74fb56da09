package config

import (
	"regexp"
	"strings"
	"testing"
)

func TestSlipsInSizes(t *testing.T) {
	for _, c := range []struct {
		file      string
		container Size
		want      string
	}{
		{"", 64 << 20, ""},
		{"limits: {hot_bytes: 0, response_bytes: 0B}", 0, ""},
		{"limits: {hot_bytes: 4KiB, response_bytes: 8KiB}", 0, ""},
		{"limits: {hot_bytes: 1TiB, response_bytes: 1TiB}", 0, ""},

		{"limits: {hot_bytes: 64}", 0, "t.yaml:1: limits.hot_bytes: is only 64 bytes.* 64MiB"},
		{"limits: {hot_bytes: 2KiB}", 0, ".*is only 2048 bytes.* 32MiB"},
		{"limits: {hot_bytes: 4000}", 0, ".*is only 4000 bytes.* 32MiB"},
		{"limits: {hot_bytes: 500, memory: 256MiB}", 0, ".*is only 500 bytes.* 8MiB"},
		{"limits: {response_bytes: 256}", 0, ".*response_bytes: is only 256 bytes.* 256MiB"},

		{"limits: {hot_bytes: 2GiB, memory: 1GiB}", 0, `.*more than limits.memory \(1GiB\).* 32MiB`},
		{"limits: {response_bytes: 2GiB, memory: 1GiB}", 0, ".*response_bytes: 2GiB .* 128MiB"},
		{"origin: {max_bytes: 1GiB}\nlimits: {memory: 512MiB}", 0, ".*max_bytes: 1GiB .* 8MiB"},
		{"limits: {hot_bytes: 2GiB}", 1000 << 20, `.*container.*\(900MiB\).* 28MiB`},
		{"limits: {node_bytes: 2GiB}", 1000 << 20, ".*node_bytes: 2GiB .* 386MiB"},
		{"limits: {tenant_bytes: 1GiB}", 1000 << 20, ".*tenant_bytes: 1GiB .* 386MiB"},
		{"limits: {overrides: {a: {tenant_bytes: 1GiB}}}", 1000 << 20, ".*a.tenant_bytes: 1GiB .*"},
	} {
		cfg, err := Options{container: c.container}.Parse("t.yaml", []byte(c.file), nil)
		if err != nil {
			t.Fatalf("%s: %v", c.file, err)
		}
		got := strings.Join(cfg.Slips, "\n")
		if !regexp.MustCompile("^" + c.want + "$").MatchString(got) {
			t.Errorf("%s\n got %s\nwant %s", c.file, got, c.want)
		}
	}
}
