package origin_test

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
	"github.com/tenantry/tenantry/cmd/internal/outboxtest"
)

func TestMigrationsAreThoseOfTheReleases(t *testing.T) {
	// sha256sum of the output of each release
	want := map[int]string{
		1: "ed5c90779bea5eb9cea483fae952f56dabddd49a9234fb04db402cc9b479b73e",
		2: "0e65331fb55f887e0763bcf9edc9a75363eb8ee755f8331d8873ed79c0da310f",
		3: "a8df9b72f6522150cde0bc3bf4132e66ce5e3e2177af37f1be6209ddfc7aab39",
		4: "500ca834dfbf8ba4dc150cb9561ec5caafaccee4fe4fabdd922fefd6bfec218a",
	}
	for format := 1; format <= outboxtest.NewestFormat; format++ {
		got := fmt.Sprintf("%x", sha256.Sum256([]byte(origin.Migration(format))))
		if got != want[format] {
			t.Errorf("format %d has the hash %s, want %s", format, got, want[format])
		}
	}
}
