package config_test

import (
	"strings"
	"testing"
)

func TestGraceBeyondMaxStale(t *testing.T) {
	for grace, warns := range map[string]bool{"0s": false, "5m": false, "6m": true} {
		cfg := parse(t, "coherence: {grace: "+grace+"}")
		set, err := cfg.Kinds.Set()
		if err != nil {
			t.Fatal(err)
		}
		got := strings.Join(cfg.GraceWarnings(set), "\n")
		if (got != "") != warns || strings.Contains(got, "role (5m0s)") != warns {
			t.Errorf("%s: got %q", grace, got)
		}
	}
}
