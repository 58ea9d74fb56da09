package main

import (
	"strings"
	"testing"
)

func TestKindsShow(t *testing.T) {
	t.Parallel()
	cfg := file(t, "c.yaml", "kinds: {overrides: {role: {ttl: 7m}, config: {enabled: false}}}")
	for preset, listsBalances := range map[string]bool{"": false, "crm": false, "crm-live": true} {
		out := tenantry("", append([]string{"kinds", "show", "--config", cfg},
			strings.Fields(preset)...)...).out
		if !strings.Contains(out, "ttl: 7m") || strings.Contains(out, "/configs") ||
			strings.Contains(out, "{tenant}/credit-balances") != listsBalances {
			t.Errorf("preset %q:\n%s", preset, out)
		}
	}
}
