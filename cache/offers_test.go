package cache

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
)

// In each state of an entry, an unasked copy equals the answer to a read.
func TestCopiesAreThoseOfReads(t *testing.T) {
	inBubble(t, func(c *Config) { c.Kinds[0].CheckEvents = true }, func(f *fixture) {
		renewals := f.tenant.WatchRenewals(func() {})
		defer renewals.Close()
		random, short := rand.New(rand.NewPCG(1, 2)), 0
		for version := uint64(1); version < 1000; version++ {
			key, value := fmt.Sprint(random.IntN(4)), fmt.Sprint(version)
			switch random.IntN(12) {
			case 0, 1, 2:
				f.origin.put("cost", key, doc(value, version))
				f.set(key, value, version*random.Uint64N(2))
			case 3:
				f.set(key, value, version) // rolled back
			case 4:
				f.origin.delete("cost", key)
				f.invalidate(f.cost, key, 0)
			case 5:
				f.subscribe()
			case 6, 7:
				f.load()
			default:
				f.prove(time.Duration(random.IntN(6000)) * time.Millisecond)
			}
			synctest.Wait()
			copies, _ := f.tenant.Copies([]*Kind{f.cost})
			copies = append(append(copies, renewals.TakeLists()...), renewals.TakeEntries()...)
			for _, c := range copies {
				if c.Key == "" && strings.Contains(string(c.Value), "\n"+key+"\n") {
					continue
				}
				if c.Key == "" {
					c.Key, c.Value, c.Absent = key, nil, true
				}
				want, ok := f.tenant.Peek(f.cost, c.Key)
				if diff := cmp.Diff(want, c.Answer); !ok || want.State != Fresh || diff != "" {
					f.Fatalf("step %d, key %s is %s: %s", version, c.Key, f.peek(f.cost, c.Key), diff)
				}
				if c.TTL < time.Minute {
					short++
				}
			}
		}
		if short == 0 {
			f.Error("no copy has met a planned check")
		}
	})
}

func TestCheckRenewsItsEntry(t *testing.T) {
	inBubble(t, func(c *Config) { c.Kinds[0].CheckEvents = true }, func(f *fixture) {
		f.origin.put("cost", "a", doc("1", 1))
		f.prove(testMaxLag)
		f.load()
		renewals := f.tenant.WatchRenewals(func() {})
		defer renewals.Close()
		f.origin.put("cost", "a", doc("2", 2))
		f.set("a", "2", 2)
		if got := renewals.TakeEntries(); got != nil {
			f.Errorf("before the check: %v", got)
		}
		f.prove(promisedBound)
		if got := renewals.TakeEntries(); len(got) != 1 || got[0].TTL < 50*time.Minute {
			f.Errorf("after the check: %v", got)
		}
	})
}

func TestOnlySmallTenantsHaveCopies(t *testing.T) {
	for _, test := range []struct{ entries, valueBytes, want int }{
		{0, 1, 1}, {smallEntries, 1, smallEntries + 1}, {smallEntries + 1, 1, 0}, {2, smallBytes / 2, 0},
	} {
		inBubble(t, nil, func(f *fixture) {
			for i := range test.entries {
				f.origin.put("cost", fmt.Sprint(i), doc(strings.Repeat("1", test.valueBytes), 1))
			}
			kinds := []*Kind{f.cost, f.user}
			if _, isLoaded := f.tenant.Copies(kinds); isLoaded {
				f.Error("it waits for no list")
			}
			f.load()
			if got, isLoaded := f.tenant.Copies(kinds); !isLoaded || len(got) != test.want {
				f.Errorf("%+v: %d copies, loaded: %v", test, len(got), isLoaded)
			}
		})
	}
}
