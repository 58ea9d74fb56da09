package nemesis

import (
	"os"
	"slices"
	"strings"
	"testing"
)

func TestFaultsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/testing.md")
	if err != nil {
		t.Fatal(err)
	}
	_, ours, _ := strings.Cut(string(page), "## Faults in `make chaos`")
	for _, name := range Names(2) {
		if !strings.Contains(ours, "`"+name+"`") {
			t.Errorf("docs/testing.md does not name %s", name)
		}
	}
}

func TestUnknownFaults(t *testing.T) {
	if err := Check([]string{"node-kill", "bus-cut"}, Names(1)); err != nil {
		t.Error(err)
	}
	for _, name := range Names(2)[len(Names(1)):] {
		if err := Check([]string{name}, Names(1)); err == nil {
			t.Errorf("%s is a fault of a single node", name)
		}
	}
	names := slices.Sorted(slices.Values(Names(2)))
	if len(slices.Compact(names)) != len(Names(2)) {
		t.Errorf("duplicate names: %v", names)
	}
}
