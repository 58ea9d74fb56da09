package dispatch

import (
	"fmt"
	"testing"
)

func TestDigestsDiffer(t *testing.T) {
	texts, seen := []string{"", "1", "11", "\x01"}, make(map[uint64]string)
	for n := range 256 {
		kind, key, value, version := texts[n%4], texts[n/4%4], texts[n/16%4], uint64(n/64)
		name := fmt.Sprintf("%q %q %q %d", kind, key, value, version)
		digest := Digest(kind, key, []byte(value), version)
		if other, ok := seen[digest]; ok {
			t.Fatalf("a renewal of %s prolongs %s", name, other)
		}
		seen[digest] = name
	}
}
