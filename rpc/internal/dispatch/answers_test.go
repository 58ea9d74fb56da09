package dispatch

import "testing"

func TestDecisionCountsOnceForTheAudit(t *testing.T) {
	counted := 0
	d := New(Config{Node: Adapt(nil)}).WithAudit(func() { counted++ })
	inputs := make([]Input, 4)
	for i := range inputs {
		inputs[i].AsOf = 1
	}
	d.Combine(inputs, true)
	if counted != 1 {
		t.Errorf("a decision with four inputs counted %d times", counted)
	}
}
