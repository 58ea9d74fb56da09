package decision

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// Version 2 of the rules matched an exception like a permission.
func TestStarsInExceptionsOnlyNarrowAccess(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		exception := rapid.StringMatching(`[aé.*]{0,6}`).Draw(t, "exception")
		pattern := strings.ReplaceAll(regexp.QuoteMeta(exception), `\*`, `[aé.*]*`)
		operations := rapid.OneOf(rapid.StringMatching(`[aé.*]{1,6}`), rapid.StringMatching(pattern))
		role := fmt.Appendf(nil, `{"permissions":["*"],"except":[%q]}`, exception)
		misleads := Options{Exceptions: true}.Misleads(2, KindRole, role)
		for _, operation := range rapid.SliceOfN(operations, 20, 20).Draw(t, "operations") {
			want := !regexp.MustCompile("^" + pattern + "$").MatchString(operation)
			for _, d := range []Document{{JSON: role}, {Fields: Parse(KindRole, role)}} {
				if got, err := d.permits(Input{}, operation, true); got != want || err != nil {
					t.Fatalf("%q: got %v, %v", operation, got, err)
				}
			}
			before := !covers(exception, operation)
			if want != before && (want || !misleads) {
				t.Fatalf("%q: version 2 permits it: %v, misleads: %v", operation, before, misleads)
			}
		}
	})
}

func TestOnlyExceptionsThatCountMislead(t *testing.T) {
	const inner = `{"except":["a.\u002a.b","c"]}`
	roles, plans := Options{Exceptions: true}, Options{Plan: true}
	for _, test := range []struct {
		options        Options
		kind, document string
		want           bool
	}{
		{roles, KindRole, inner, true},
		{plans, KindPlan, inner, true},
		{roles, KindPlan, inner, false},
		{plans, KindRole, inner, false},
		{roles, KindRole, `{"permissions":["*:*"],"except":["a.*","*",""]}`, false},
		{roles, KindRole, ``, false},
	} {
		if test.options.Misleads(2, test.kind, []byte(test.document)) != test.want {
			t.Errorf("wrong: %+v", test)
		}
	}
}
