package shard

import (
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
)

// The node has no fence of commits, so only the peek can let these reads pass.
func TestPeekReplacesTheFenceOfCommits(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.readLists("t")
		f.waitProven(1)
		f.origin.setValue("2")
		for _, want := range []string{"1", "2"} {
			o := cache.ReadOptions{Current: time.Now(), NeedsProof: true, RowsUnchanged: true}
			if a, err := f.node.Read(f.Context(), "t", "role", "a", o); string(a.Value) != want {
				f.Errorf("got %s, %v, want %s", a.Value, err, want)
			}
			f.node.DoubtEverywhere("role") // the entry stays fresh for a while
		}
	}, withRelayedRoles, withoutLag)
}
