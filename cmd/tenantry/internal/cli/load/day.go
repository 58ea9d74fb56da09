package load

import (
	"math"
	"math/rand/v2"
	"slices"
)

// Question asks whether a user may perform an operation. Without an operation, it reads an entry.
type Question struct {
	Tenant string
	// Key is the user, or the key of the entry.
	Key       string
	Operation string
}

// Tenant has the names that questions use. It needs at least one key.
type Tenant struct {
	Name             string
	Keys, Operations []string
}

// Zipf is the skew of a working day: the tenth tenant gets a tenth of the first one's questions.
const Zipf = 1.0

// WorkingDay returns a [Generator.Next]. The nth tenant has the weight 1/n^skew, and its keys and
// operations are equally likely. The same seed gives the same questions.
func WorkingDay(tenants []Tenant, skew float64, seed uint64) func() Question {
	// rand.Zipf needs a skew above 1.
	sums, sum := make([]float64, len(tenants)), 0.0
	for i := range sums {
		sum += math.Pow(float64(i+1), -skew)
		sums[i] = sum
	}
	random := rand.New(rand.NewPCG(seed, 0))
	return func() Question {
		i, _ := slices.BinarySearch(sums, sum*random.Float64())
		t := &tenants[i]
		q := Question{Tenant: t.Name, Key: t.Keys[random.IntN(len(t.Keys))]}
		if len(t.Operations) > 0 {
			q.Operation = t.Operations[random.IntN(len(t.Operations))]
		}
		return q
	}
}
