package near

import (
	"fmt"
	"testing"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

func TestFloodOfWrongKeysEvictsNothing(t *testing.T) {
	absent := result("")
	absent.Result.Error = &tenantryv1.BatchGetError{Code: "not_found", Reason: "absent"}
	key := func(i int) Key { return Key{0, "_directory", "api-key", fmt.Sprintf("%064x", i)} }
	for name, size := range map[string]int64{"nearly full": 6 << 20, "with room": 16 << 20} {
		t.Run(name, func(t *testing.T) {
			c := newCrowd(size)
			isKept := func(k Key) bool {
				c.shelf.Keep(k, absent, Instant{})
				return c.View(0, k.Tenant, Instant{}).Read(k.Kind, k.Key) != nil
			}
			c.play(1000, c.zipf(20))
			for i := range 20_000 {
				c.shelf.Keep(key(i), result(`{"id":"key-1","org":"1"}`), Instant{})
			}
			for i := range 60_000 {
				c.shelf.Keep(key(20_000+i), absent, Instant{})
			}
			if stats := c.Stats(); stats.Evictions > 0 || stats.Copies > 25_000 {
				t.Errorf("after the flood: %+v", stats)
			}
			if isKept(key(0)) {
				t.Error("a deleted key still has a copy")
			}
			if !isKept(Key{0, "_directory", "credit-config", "free"}) {
				t.Error("an absent input of decisions has no copy")
			}
			if !isKept(Key{0, "tenant-0", "config", "unset"}) {
				t.Error("an absence of another tenant has no copy")
			}
			for _, drop := range []*tenantryv1.SessionDrop{
				{Tenant: "_directory", Kind: "api-key", Key: key(20_000).Key},
				{Tenant: "_directory"},
			} {
				c.shelf.Drop(drop)
				if !isKept(key(20_000)) {
					t.Errorf("the drop %v has freed no room", drop)
				}
			}
		})
	}
}
