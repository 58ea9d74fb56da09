package decision_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/decision/decisiontest"
)

func outcomeOf(v decision.Verdict, err error) decisiontest.Outcome {
	if e, ok := errors.AsType[*decision.UnusableError](err); ok {
		return decisiontest.Outcome{Error: "unusable " + e.Kind + "/" + e.Key}
	}
	if err != nil {
		return decisiontest.Outcome{Error: err.Error()}
	}
	o := decisiontest.Outcome{Reasons: []string{}, Cost: v.Cost, Available: v.Available}
	for _, reason := range v.Reasons {
		code, _, _ := strings.Cut(reason, ": ")
		o.Reasons = append(o.Reasons, code)
	}
	return o
}

func TestCases(t *testing.T) {
	for _, c := range decisiontest.Cases(t, "testdata/cases.json") {
		q, options := c.Question, c.Settings.Options
		fieldsOf := func(in decision.Input) decision.Fields {
			if c.Documents[in] == "" {
				return ""
			}
			return decision.Parse(in.Kind, []byte(c.Documents[in]))
		}
		listed := q.AppendInputs(nil, []string{q.Operation}, options)
		for _, in := range slices.Clone(listed) {
			listed = append(listed, q.Dependents(in, fieldsOf(in), options)...)
		}
		var read []decision.Input
		find := func(in decision.Input, _ bool) (_ decision.Fields, exists bool, err error) {
			read = append(read, in)
			if slices.Contains(c.Unavailable, in) {
				return "", false, errors.New("unavailable")
			}
			return fieldsOf(in), c.Documents[in] != "", nil
		}
		v, err := decision.Decide(q, func() decision.Settings { return c.Settings }, find)
		names := &decisiontest.Names{Role: v.Role, Roles: v.Roles}
		if diff := cmp.Diff(c.Names, names); c.Names != nil && diff != "" {
			t.Errorf("%s: %s", c.Name, diff)
		}
		got := outcomeOf(v, err)
		if diff := cmp.Diff(c.Want, got); diff != "" {
			t.Errorf("%s: %s", c.Name, diff)
		}
		if !isSubset(read, listed) {
			t.Errorf("%s: the rules read %v, but the inputs are %v", c.Name, read, listed)
		}
		isYes := got.Error == "" && len(got.Reasons) == 0
		if isYes && !isSubset(listed, read) {
			t.Errorf("%s: the inputs are %v, but a yes needs only %v", c.Name, listed, read)
		}
		allowed, err := decision.Allows(&q, c.Settings, find)
		if allowed != isYes || outcomeOf(decision.Verdict{}, err).Error != c.Want.Error {
			t.Errorf("%s: Allows returns %v, %v", c.Name, allowed, err)
		}
	}
}

func isSubset(some, all []decision.Input) bool {
	missing := func(in decision.Input) bool { return !slices.Contains(all, in) }
	return !slices.ContainsFunc(some, missing)
}
