package entitlement

import (
	"slices"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
)

// While an event and the origin disagree about an input, a decision says yes only if both would
// (C3). If they lead to different verdicts, it waits briefly for them to agree. Then it says no,
// which is not FRESH. The libraries decide only from FRESH inputs, so they ask a node in a dispute.
// An event that may grant something is in dispute with the earlier value from the start (C4).

// maxVerdicts limits the combinations of sides that one decision tries: six inputs in dispute.
const maxVerdicts = 64

// outcome is the result of the rules for one operation.
type outcome struct {
	verdict decision.Verdict
	err     error
	tears   []tear // of a yes
}

func (o *outcome) isYes() bool { return o.err == nil && o.verdict.Allowed() }

func (o *outcome) isNo() bool { return o.err == nil && !o.verdict.Allowed() }

// weigh returns the verdict of an operation for all sides of its inputs together.
func (in *inputs) weigh(operation string) (decision.Verdict, error) {
	in.sided = in.sided[:0]
	left := maxVerdicts
	o := in.weighFrom(0, operation, &left)
	in.tears = append(in.tears, o.tears...)
	return o.verdict, o.err
}

// weighFrom decides with all combinations of sides of the inputs from an index of in.sided on. It
// returns the first no, or else an error, or else the yes of the events. One side may name inputs
// that the other does not, so the list can grow.
func (in *inputs) weighFrom(from int, operation string, verdictsLeft *int) (o outcome) {
	if *verdictsLeft--; *verdictsLeft < 0 {
		return outcome{err: cache.ErrBehind}
	}
	o.verdict, o.err = in.applyRules(operation)
	if o.err != nil && from == 0 {
		return o
	}
	wasYes := o.isYes()
	if wasYes {
		o.tears = in.findTears(operation, o.verdict.Role)
	}
	for i := from; i < len(in.sided); i++ {
		place := in.sided[i]
		in.notes[place].onOriginSide = true
		other := in.weighFrom(i+1, operation, verdictsLeft)
		in.notes[place].onOriginSide = false

		e := &in.entries[place]
		isRevocation := !wasYes && e.Origin.Earlier // it counts at once
		if other.isYes() != wasYes && !isRevocation && e.IsInDispute() {
			in.noteDecisive(e)
		}
		o = stricter(o, other)
	}
	return o
}

// stricter returns the outcome of two sides together.
func stricter(a, b outcome) outcome {
	switch {
	case a.isNo():
		return a
	case b.isNo():
		return b
	case a.err != nil:
		return a
	case b.err != nil:
		return b
	}
	a.tears = append(a.tears, b.tears...)
	return a
}

func (in *inputs) noteSided(place int) {
	if !slices.Contains(in.sided, place) {
		in.sided = append(in.sided, place)
	}
}

func (in *inputs) noteDecisive(e *dispatch.Input) {
	isSame := func(other dispatch.Input) bool { return other.Key == e.Key }
	if !slices.ContainsFunc(in.decisive, isSame) {
		in.decisive = append(in.decisive, *e)
	}
}
