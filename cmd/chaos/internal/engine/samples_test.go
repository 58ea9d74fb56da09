package engine

import (
	"testing"
	"time"
)

func TestColdStartEndsWithTheFirstLoads(t *testing.T) {
	for name, tc := range map[string]struct {
		loading []float64 // at 2 s, 4 s, and so on
		end     time.Duration
	}{
		"an idle machine":  {[]float64{50, 0, 0, 0, 0, 0}, warmTime},
		"a full machine":   {[]float64{0, 50, 90, 70, 50, 30, 10, 0}, 16 * time.Second},
		"a later failover": {[]float64{50, 0, 0, 0, 0, 80, 0}, warmTime},
	} {
		var c coldStart
		for i, loading := range tc.loading {
			c.add(time.Duration(i+1)*sampleInterval, loading)
		}
		if c.end() != tc.end {
			t.Errorf("%s: it ends at %v, want %v", name, c.end(), tc.end)
		}
	}
}
