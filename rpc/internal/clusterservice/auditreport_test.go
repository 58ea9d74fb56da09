package clusterservice

import (
	"math"
	"testing"
)

func TestLowerBound(t *testing.T) {
	for _, c := range []struct{ successes, failures, want float64 }{
		{0, 0, 0}, {0, 7, 0}, {1, 0, 0.05}, {1, 9, 1 - math.Pow(0.95, 0.1)},
		{300, 0, math.Pow(0.05, 1.0/300)}, {1e9, 0, math.Pow(0.05, 1e-9)},
		{5e7, 5e7, 0.5 - 1.644854*0.5/1e4}, // by the normal distribution
	} {
		if got := lowerBound(c.successes, c.failures); math.Abs(got-c.want) > 2e-5*(1-c.want) {
			t.Errorf("%v and %v: got %v, want %v", c.successes, c.failures, got, c.want)
		}
	}
}
