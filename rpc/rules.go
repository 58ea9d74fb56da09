package rpc

import (
	"errors"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/decision"
)

// Rules applies the rules of decisions without a node, for a tool that tries a configuration.
type Rules struct {
	// ActiveStatuses and Options are as in [Config.Decisions].
	ActiveStatuses []string
	Options        DecisionOptions
}

// Verdict is the answer of [Rules.Authorize].
type Verdict = decision.Verdict

// Authorize decides whether a user may run an operation. Read returns the value of an item, or
// [cache.ErrAbsent]. The error comes from read, or names a value that the rules cannot use.
func (r Rules) Authorize(tenant, operation, user string, skipCredits bool,
	read func(kind, key string) ([]byte, error)) (Verdict, error) {
	settings := func() decision.Settings {
		return decision.Settings{Active: r.ActiveStatuses, Options: r.Options}
	}
	return decision.Decide(decision.ForUser(tenant, operation, user, skipCredits), settings,
		func(in decision.Input, _ bool) (decision.Fields, bool, error) {
			value, err := read(in.Kind, in.Key)
			if errors.Is(err, cache.ErrAbsent) {
				return "", false, nil
			}
			return decision.Parse(in.Kind, value), err == nil, err
		})
}

// Check returns an error if decisions read a kind, and cannot use this value of it.
func (r Rules) Check(kind, key string, value []byte) error {
	return decision.Parse(kind, value).Check(decision.Input{Kind: kind, Key: key}, r.Options)
}

// ParseInput returns the form of a value that decisions read, for [cache.Config.Parse].
func ParseInput(kind string, value []byte) string { return string(decision.Parse(kind, value)) }

// Widening returns the comparison that tells a cache which events may grant something.
func Widening(settings func() DecisionSettings) cache.Widening {
	return func(kind string, before, after cache.Side) bool {
		s := settings()
		return s.Widens(kind, toItem(before), toItem(after))
	}
}

func toItem(s cache.Side) decision.Item {
	return decision.Item{Fields: decision.Fields(s.Parsed), Absent: s.Absent}
}

// Truth reads a JSON value as decisions read the field unlimited. A missing or null value is false.
// One that is neither clearly true nor clearly false is not ok.
func Truth(value []byte) (truth, ok bool) { return decision.Truth(value) }
