package decision

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func excepts(exception, operation string) bool {
	return exceptions(appendExceptions(nil, []string{exception})).cover(operation)
}

func TestExceptionsMatchLikeARegularExpression(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		exception := rapid.StringMatching(`[aAé.*]{0,6}`).Draw(t, "exception")
		pattern := "(?i)" + strings.ReplaceAll(regexp.QuoteMeta(exception), `\*`, `[aé.*]*`)
		operations := rapid.OneOf(rapid.StringMatching(`[aAé.*]{1,6}`), rapid.StringMatching(pattern))
		role := fmt.Appendf(nil, `{"permissions":["*"],"except":[%q]}`, exception)
		for _, operation := range rapid.SliceOfN(operations, 20, 20).Draw(t, "operations") {
			operation = strings.ReplaceAll(operation, "É", "é")
			want := !regexp.MustCompile("^" + pattern + "$").MatchString(operation)
			got, err := Parse(KindRole, role).permits(Input{}, operation, true)
			if got != want || err != nil {
				t.Fatalf("%q: got %v, %v", operation, got, err)
			}
		}
	})
}

func TestSlipsInAnExceptionNeverAllow(t *testing.T) {
	const blank = `[\pZ\p{Cc}\p{Cf}]`
	rapid.Check(t, func(t *rapid.T) {
		exception := rapid.StringMatching(`[ab.]\*?[ab.]{0,3}\*?`).Draw(t, "exception")
		operation := strings.ReplaceAll(exception, "*", "xy")
		other := rapid.StringMatching(`[ab.]{1,3}`).Draw(t, "other")
		space := rapid.StringMatching(blank+"{1,2}").Draw(t, "space")
		joint := rapid.StringMatching(blank+"?[,;]"+blank+"?").Draw(t, "joint")
		i := rapid.IntRange(0, len(exception)).Draw(t, "place")
		spaced := exception[:i] + space + exception[i:]
		for _, slip := range []string{
			spaced, other + space + exception, exception + space + other,
			other + joint + exception, exception + joint + other,
		} {
			if !excepts(slip, operation) {
				t.Fatalf("%q does not cover %q", slip, operation)
			}
		}
	})
}

func FuzzExcepts(f *testing.F) {
	f.Add("a.*, B\u200b *c", "a b")
	f.Add("\xff*;", "\xff")
	f.Fuzz(func(t *testing.T, exception, operation string) {
		if !excepts(operation, operation) {
			t.Fatal("an operation does not cover itself")
		}
		if excepts(exception, operation) && !excepts(exception+"*", operation) {
			t.Fatal("one more star covers less")
		}
	})
}

func TestDocumentsThatMisleadOlderRules(t *testing.T) {
	const excepting = `{"except":["a.b"]}`
	roles, plans, wallets := Options{Exceptions: true}, Options{Plan: true}, Options{Unlimited: true}
	for _, test := range []struct {
		options        Options
		kind, document string
		want           bool
	}{
		{roles, KindRole, excepting, true},
		{plans, KindPlan, excepting, true},
		{roles, KindPlan, excepting, false},
		{plans, KindRole, excepting, false},
		{roles, KindRole, `{"permissions":["*"],"except":[]}`, false},
		{roles, KindRole, ``, false},
		{wallets, KindCreditBalance, `{"unlimited":1}`, true},
		{wallets, KindCreditBalance, `{"unlimited":"maybe"}`, true},
		{wallets, KindCreditBalance, `{"unlimited":true}`, false},
		{wallets, KindCreditBalance, `{"unlimited":0}`, false},
		{roles, KindCreditBalance, `{"unlimited":1}`, false},
	} {
		if test.options.Misleads(3, test.kind, []byte(test.document)) != test.want {
			t.Errorf("wrong: %+v", test)
		}
		if test.options.Misleads(Rules, test.kind, []byte(test.document)) {
			t.Errorf("it misleads the present rules: %+v", test)
		}
	}
}

func BenchmarkExcepts(b *testing.B) {
	for _, exception := range []string{"crm.leads.delete", "crm.*.delete", "crm.a, crm.b"} {
		b.Run(exception, func(b *testing.B) {
			parsed := exceptions(appendExceptions(nil, []string{exception}))
			b.ReportAllocs()
			for b.Loop() {
				if parsed.cover("crm.leads.create") {
					b.Fatal("it covers another operation")
				}
			}
		})
	}
}
