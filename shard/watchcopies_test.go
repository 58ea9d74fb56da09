package shard

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
)

// A span begins at the next whole millisecond of its read, so a proof can come between the two.
func TestCopiesOfAColdTenantAreComplete(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.origin.delay = 1100 * time.Microsecond
		ctx, stop := context.WithCancel(f.Context())
		defer stop()
		commands := make(chan []WatchCommand, 1)
		commands <- []WatchCommand{
			{ID: 1, Tenant: "t", Renewals: true},
			{Request: &CopyRequest{Watch: 1, Kinds: []string{"cost", "role"}}},
		}
		answers := make(chan []cache.Copy, 1)
		go func() {
			_ = f.node.WatchMany(ctx, commands, func(updates []WatchUpdate) error {
				for _, u := range updates {
					if c := u.Copies; c != nil && !c.Renewed && len(c.Entries) > 0 {
						answers <- c.Entries
					}
				}
				return nil
			})
		}()
		for range 500 {
			f.wait(100 * time.Microsecond)
			f.node.Proof(0, time.Now())
			f.node.Event(newEvent("t", "user", "a", "1")) // it wakes the watch
		}
		if len(answers) == 0 {
			f.Fatal("the watch has sent no copies")
		}
		var got []string
		for _, c := range <-answers {
			got = append(got, c.Kind.Name+"/"+c.Key)
		}
		if want := []string{"cost/a", "cost/", "role/a", "role/"}; !slices.Equal(got, want) {
			f.Errorf("got %q, want %q", got, want)
		}
	}, func(c *cache.Config) { c.Kinds[0].IsInput, c.Kinds[1].IsInput = true, true })
}
