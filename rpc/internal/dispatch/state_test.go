package dispatch

import (
	"strconv"
	"testing"

	"github.com/tenantry/tenantry/rpc/internal/request"
)

func TestStatesOfALargeBatch(t *testing.T) {
	inputs := make([]Input, 2*MaxKeyStates)
	for i := range inputs {
		inputs[i].Key = request.Key{Key: strconv.Itoa(i)}
		inputs[i].Versioned = i%2 == 0
	}
	d := &Dispatcher{finder: &finder{processID: 1}, answers: newAnswerCounters(nil)}
	all := d.Combine(inputs, len(inputs))
	states := all.States()
	if len(states) != len(inputs) {
		t.Fatalf("%d states of %d inputs", len(states), len(inputs))
	}
	for i, s := range states {
		if s.EntryID() != EntryID(inputs[i].Key) {
			t.Fatalf("state %d is of another entry", i)
		}
	}
	if _, err := decodeToken(d.Combine(inputs, MaxKeyStates).token); err != nil {
		t.Errorf("the token of a client: %v", err)
	}
}
