package cache

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestParsedFormFollowsItsValue(t *testing.T) {
	var parses atomic.Int32
	withCount := func(c *Config) {
		c.Parse = func(kind string, value []byte) string {
			parses.Add(1)
			return kind + " " + string(value)
		}
	}
	withInput(t, withCount, func(f *fixture) {
		want := func(step, parsed, other string) {
			f.Helper()
			before := parses.Load()
			a, err := f.read(f.cost, "a", onBothSides)
			if a.Origin == nil {
				a.Origin = new(Side)
			}
			if err != nil || a.Parsed != parsed || a.Origin.Parsed != other || parses.Load() != before {
				f.Errorf("%s: got %q and %q, %v, after %d parses", step, a.Parsed, a.Origin.Parsed, err,
					parses.Load()-before)
			}
			f.checkCharges()
		}
		f.load()
		if parses.Load() != 1 {
			f.Errorf("%d parses of one value", parses.Load())
		}
		want("a list", "cost 10", "")
		f.set("a", "5", 8)
		want("a revocation", "cost 5", "")
		f.set("a", "15", 9)
		want("a grant", "cost 15", "cost 5")
	})
}

func TestParsedFormCountsTowardTheBudget(t *testing.T) {
	const size = 100_000
	withLargeForm := func(c *Config) {
		c.Parse = func(string, []byte) string { return strings.Repeat("x", size) }
	}
	withInput(t, withLargeForm, func(f *fixture) {
		if got := f.tenant.Bytes(); got < size {
			f.Errorf("the tenant is charged %d bytes", got)
		}
	})
}

func TestFixedItemsAreParsed(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		items := &Items{Values: map[string][]byte{"a": []byte("10")}}
		k := &Kind{Name: "role", IsInput: true, TTL: time.Hour, Items: items}
		for key, want := range map[string]string{"a": "10", "b": ""} {
			if a, err := f.read(k, key, ReadOptions{}); err != nil || a.Parsed != want {
				f.Errorf("%s: got %q, %v", key, a.Parsed, err)
			}
		}
	})
}
