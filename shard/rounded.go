package shard

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/subscriber"
)

// admitRounded judges the keys of an event that may have gone through a double. It returns the
// refusal if one of them seems to stand for another item. Otherwise it invalidates the entries that
// round to those keys, because the event may still mean one of them.
func (n *Node) admitRounded(t *tenant, e *subscriber.Event) *subscriber.RefusedError {
	kinds := n.kinds.Load()
	for i := range e.Changes {
		c := &e.Changes[i]
		kind := kinds.byName[c.Kind]
		if c.Rounding == subscriber.Exact || kind == nil {
			continue
		}
		alike := slices.DeleteFunc(roundingTo(c.Key), func(key string) bool {
			hasEntry, _ := t.cache.Holds(kind, key)
			return !hasEntry
		})
		// Any kind can vouch for an ID: a node holds each user, but only few balances.
		isHeld := slices.ContainsFunc(kinds.cached, func(k *cache.Kind) bool {
			_, hasItem := t.cache.Holds(k, c.Key)
			return hasItem
		})
		if !isHeld && (c.Rounding == subscriber.LooksRounded || len(alike) > 0) {
			return &subscriber.RefusedError{Reason: "bad_key", Detail: fmt.Sprintf(
				"key of kind %s: %.60s is unknown, and may be rounded; %s", c.Kind, c.Key,
				subscriber.RoundingAdvice)}
		}
		for _, key := range alike {
			t.cache.Apply(cache.Change{Kind: kind, Key: key, Effect: cache.Invalidate})
		}
	}
	return nil
}

// roundingTo returns the other whole numbers that round to the same double as a key. For 64 bits,
// they are at most 2,048. For any other key, it returns none.
func roundingTo(key string) []string {
	digits := strings.TrimPrefix(key, "-")
	sign := key[:len(key)-len(digits)]
	id, err := strconv.ParseUint(digits, 10, 64)
	if err != nil {
		return nil
	}
	first := id
	for first > 0 && float64(first-1) == float64(id) {
		first--
	}
	var keys []string
	for other := first; float64(other) == float64(id); other++ { // an overflow ends it too
		if other != id {
			keys = append(keys, sign+strconv.FormatUint(other, 10))
		}
	}
	return keys
}
