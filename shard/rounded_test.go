package shard

import (
	"math"
	"slices"
	"strconv"
	"testing"

	"pgregory.net/rapid"
)

func TestEachIDIsAmongThoseOfItsDouble(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		id := rapid.Uint64Range(1<<53, math.MaxUint64-2048).Draw(t, "id")
		sign := rapid.SampledFrom([]string{"", "-"}).Draw(t, "sign")
		exact := sign + strconv.FormatUint(id, 10)
		rounded := sign + strconv.FormatFloat(float64(id), 'f', -1, 64)
		others := roundingTo(rounded)
		if slices.Contains(others, exact) == (exact == rounded) || len(others) > 2048 {
			t.Fatalf("%s became %s, for which %d others stand", exact, rounded, len(others))
		}
	})
	if n := len(roundingTo("18446744073709551615")); n != 1023 {
		t.Errorf("the largest ID has %d others", n)
	}
}
