package dispatch

import (
	"testing"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/definition"
	"github.com/tenantry/tenantry/shard"
)

func TestPositionNeedsTheSameKinds(t *testing.T) {
	const a, b = 0xaaaa_aaaa_aaaa_aaaa, 0xbbbb_bbbb_bbbb_bbbb
	p := shard.WatchPosition{Position: cache.Position{History: 1, Change: changeMask}, Mark: 3}
	for _, test := range []struct {
		from, to definition.Hash
		want     shard.WatchPosition
	}{
		{a, a, p}, {a, b, shard.WatchPosition{}},
	} {
		if got := decodePosition(encodePosition(&p, test.from), test.to); *got != test.want {
			t.Errorf("from %x to %x: got %v, want %v", test.from, test.to, *got, test.want)
		}
	}
}
