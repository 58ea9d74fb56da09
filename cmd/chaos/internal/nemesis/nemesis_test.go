package nemesis

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

func TestFaultsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/testing.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, redis := range testbed.RedisModes() {
		for _, name := range Names(2, redis) {
			if !strings.Contains(string(page), "`"+name+"`") {
				t.Errorf("docs/testing.md does not name %s", name)
			}
		}
	}
}

func TestUnknownFaults(t *testing.T) {
	if err := Check([]string{"node-kill", "bus-cut"}, Names(1, testbed.Standalone)); err != nil {
		t.Error(err)
	}
	for _, name := range Names(2, testbed.Standalone)[len(Names(1, testbed.Standalone)):] {
		if err := Check([]string{name}, Names(1, testbed.Standalone)); err == nil {
			t.Errorf("%s is a fault of a single node", name)
		}
	}
	names := slices.Sorted(slices.Values(Names(2, testbed.Standalone)))
	if len(slices.Compact(names)) != len(Names(2, testbed.Standalone)) {
		t.Errorf("duplicate names: %v", names)
	}
}
