package shard

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
)

func withItems(isPerTenant bool) Config {
	values := map[string][]byte{"a": []byte("7"), "b": []byte("8")}
	return Config{Kinds: []*cache.Kind{{
		ID: 3, Name: "fixed", TTL: time.Hour, MaxStale: time.Minute, NoEvents: true,
		Items: &cache.Items{Values: values, PerTenant: isPerTenant},
	}}}
}

func TestItemsKeepNoInventedTenant(t *testing.T) {
	testNode(t, withItems(false), func(f *fixture) {
		f.origin.empty = true
		for range 40 {
			f.want("invented", "fixed", "a", "7 fresh memory")
			f.wait(time.Second)
		}
		f.wantState("invented", Cold)
	})
}

func TestItemsNeedNoOrigin(t *testing.T) {
	testNode(t, withItems(false), func(f *fixture) {
		f.origin.fail(errors.New("down"), "cost", "role", "fixed")
		f.want("t", "fixed", "c", "absent fresh memory")
		for _, o := range []cache.ReadOptions{
			{HasMaxAge: true}, {Current: time.Now()}, {Current: time.Now(), NeedsProof: true},
		} {
			a, err := f.node.Read(f.Context(), "t", "fixed", "a", o)
			if err != nil || string(a.Value) != "7" || a.State != cache.Fresh {
				f.Errorf("%+v: %+v, %v", o, a, err)
			}
		}
		first, next, _, _ := f.node.Keys("t", "fixed", 0, 1)
		second, end, _, _ := f.node.Keys("t", "fixed", next, 1)
		keys := slices.Sorted(slices.Values(slices.Concat(first, second)))
		if !slices.Equal(keys, []string{"a", "b"}) || end != 0 {
			f.Errorf("the keys are %q, and go on at %d", keys, end)
		}
	})
}

func TestItemsPerTenantStayApart(t *testing.T) {
	testNode(t, withItems(true), func(f *fixture) {
		f.want("a", "fixed", "a", "7 fresh memory")
		f.want("a", "fixed", "b", "absent fresh memory")
		if keys, _, _, err := f.node.Keys("a", "fixed", 0, 10); !slices.Equal(keys, []string{"a"}) {
			f.Errorf("the keys are %q, %v", keys, err)
		}
	})
}
