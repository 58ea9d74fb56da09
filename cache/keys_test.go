package cache

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// A listing has each key once, whatever the size of its pages. Keys that come and go do not disturb
// the others.
func TestKeys(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		if _, _, ok := f.tenant.Keys(f.cost, 0, 10); ok {
			f.Error("an empty store is complete")
		}
		var want []string
		for i := range 100 {
			key := fmt.Sprintf("key%02d", i)
			want = append(want, key)
			f.origin.put("cost", key, doc("1", 1))
		}
		f.load()
		for _, size := range []int{1, 7, 100, 1000} {
			var got []string
			for cursor, pages := uint64(0), 0; pages == 0 || cursor > 0; pages++ {
				page, next, ok := f.tenant.Keys(f.cost, cursor, size)
				if !ok || len(page) > size || next > 1<<53 {
					f.Fatalf("page of %d keys, next %d, complete %v", len(page), next, ok)
				}
				got, cursor = append(got, page...), next
				f.set(fmt.Sprintf("new%d", pages), "1", 1)
				f.tenant.Apply(Change{Kind: f.cost, Key: fmt.Sprintf("new%d", pages-2), Effect: Remove})
			}
			got = slices.DeleteFunc(got, func(key string) bool { return key[0] == 'n' })
			if slices.Sort(got); !slices.Equal(got, want) {
				f.Errorf("pages of %d have %d keys: %q", size, len(got), got)
			}
		}
		f.prove(10 * time.Second) // the origin confirms the events
		f.bus.Doubt()
		if _, _, ok := f.tenant.Keys(f.cost, 0, 10); ok {
			f.Error("the store is complete after a doubt")
		}
	})
}

func TestAnswersHaveTheRemainingTTL(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.origin.put("user", "u", doc("{}", 1))
		first, err := f.read(f.user, "u", ReadOptions{})
		if want := f.ttl(f.user, "u"); err != nil || first.TTL != want {
			f.Errorf("from the origin: %v, %v, want %v", first.TTL, err, want)
		}
		f.prove(time.Minute)
		if a, err := f.read(f.user, "u", ReadOptions{}); err != nil || a.TTL != first.TTL-time.Minute {
			f.Errorf("a minute later: %v, %v, want %v", a.TTL, err, first.TTL-time.Minute)
		}
	})
}
