package nemesis

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

func TestFaultsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, redis := range testbed.RedisModes() {
		names := Names(&testbed.Config{Nodes: 2, Redis: redis, Grace: time.Minute})
		for _, name := range append(names, namesOf(postgresFaults())...) {
			if !strings.Contains(string(page), "`"+name+"`") {
				t.Errorf("cmd/chaos/README.md does not name %s", name)
			}
		}
	}
}

func TestReplicasHaveNoFaultsOfRedisOrPeers(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		c := &testbed.Config{Nodes: nodes, Redis: testbed.NoRedis, OriginType: testbed.Postgres}
		if err := Check(Defaults(c), Names(c)); err != nil {
			t.Error(err)
		}
		for _, f := range faults(c) {
			if f.part == partBus || f.part == partPeers {
				t.Errorf("%d replicas have the fault %s", nodes, f.name)
			}
		}
	}
}

func TestUnknownFaults(t *testing.T) {
	single := Names(&testbed.Config{Nodes: 1, Redis: testbed.Standalone})
	several := Names(&testbed.Config{Nodes: 2, Redis: testbed.Standalone})
	if err := Check([]string{"node-kill", "bus-cut"}, single); err != nil {
		t.Error(err)
	}
	for _, name := range several[len(single):] {
		if err := Check([]string{name}, single); err == nil {
			t.Errorf("%s is a fault of a single node", name)
		}
	}
	names := slices.Sorted(slices.Values(several))
	if len(slices.Compact(names)) != len(several) {
		t.Errorf("duplicate names: %v", names)
	}
}
