package retry

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"pgregory.net/rapid"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

var now = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// drawOutcome draws what one node says about a decision.
func drawOutcome(t *rapid.T) Outcome {
	ago := time.Duration(rapid.IntRange(0, 3).Draw(t, "seconds ago")) * time.Second
	isKnown := rapid.Bool().Draw(t, "knows")
	if rapid.Bool().Draw(t, "fails") {
		return OfError(&tenantryv1.Knowledge{OfChange: isKnown, Age: durationpb.New(ago)}, now)
	}
	state := tenantryv1.Freshness_State(rapid.Int32Range(1, 3).Draw(t, "state"))
	standsIn := state != tenantryv1.Freshness_FRESH && rapid.Bool().Draw(t, "stands in")
	o := OfAnswer(state, true, standsIn)
	o.Denies = rapid.Bool().Draw(t, "denies")
	if standsIn && isKnown {
		o.HeardUntil = now.Add(-ago)
	}
	return o
}

// choose returns the outcome that a caller gets, as its node has said it.
func choose(outcomes []Outcome) (chosen Outcome) {
	var held Outcome
	for _, o := range outcomes {
		var isTaken bool
		if held, isTaken = held.Consider(o); isTaken {
			chosen = o
		}
	}
	return chosen
}

func drawOutcomes(t *rapid.T) []Outcome {
	return rapid.SliceOfN(rapid.Custom(drawOutcome), 1, 5).Draw(t, "outcomes")
}

func TestNoOrderTakesALowerVersion(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		outcomes := drawOutcomes(t)
		var highest uint64
		for i, o := range outcomes {
			version := rapid.Uint64Range(1, 3).Draw(t, "version")
			highest = max(highest, version)
			o.Denies = false // only reads have versions
			o.Floor = version
			if o.Grade != Failed {
				o = o.WithVersion(version)
			}
			outcomes[i] = o
		}
		if chosen := choose(outcomes); chosen.hasVersion && chosen.version < highest {
			t.Fatalf("got %+v, although a node knows of version %d", chosen, highest)
		}
	})
}

func TestNoOrderAllowsAgainstAKnownChange(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		outcomes := drawOutcomes(t)
		for range 20 {
			got := choose(rapid.Permutation(outcomes).Draw(t, "order"))
			if got.Grade == Failed || got.Grade == Fresh || got.Denies {
				continue
			}
			for _, other := range outcomes {
				if !other.ChangedAt.IsZero() && !got.HeardUntil.After(other.ChangedAt) {
					t.Fatalf("%+v allows against the change of %+v", got, other)
				}
				if got.IsWeak() && other.Denies {
					t.Fatalf("%+v allows against the denial of %+v", got, other)
				}
			}
		}
	})
}

// A FRESH answer always wins. Without a change or a denial, the best grade does.
func TestNoOrderLosesAGoodAnswer(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		outcomes := drawOutcomes(t)
		best := Silent
		for _, o := range outcomes {
			best = max(best, o.Grade)
		}
		objects := func(o Outcome) bool { return o.Denies || !o.ChangedAt.IsZero() }
		if best != Fresh && slices.ContainsFunc(outcomes, objects) {
			return
		}
		if got := choose(outcomes); got.Grade != best {
			t.Fatalf("got %+v, want the grade %v", got, best)
		}
	})
}

func TestUnknownStateIsAnError(t *testing.T) {
	for _, state := range []tenantryv1.Freshness_State{-1, 0, 4} {
		if got := OfAnswer(state, false, false).Grade; got != Failed {
			t.Errorf("state %d has the grade %v", state, got)
		}
	}
}
