package sqltext_test

import (
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// TestOnlyBareSidesAreCompared wraps both sides of a comparison. It names its column unless a
// wrapping computes something.
func TestOnlyBareSidesAreCompared(t *testing.T) {
	harmless := []string{"(#)", "#::timestamptz", "(#)::timestamp with time zone", "# /* now() */"}
	computing := []string{
		"# - grace", "grace + #", "f(#)", "least(#, '2030-01-01')", "least(f(x), #)", "#::time",
		"#::timestamp(0)", "# at time zone 'CET'", "case when a then # end", "(#).lower",
	}
	rapid.Check(t, func(t *rapid.T) {
		one := func(of ...string) string { return rapid.SampledFrom(of).Draw(t, "part") }
		want := "Ends"
		sides := []string{one(`"Ends"`, `m."Ends"`), one("NOW()", "current_timestamp")}
		for range rapid.IntRange(0, 4).Draw(t, "wrappings") {
			i, wrapping := rapid.IntRange(0, 1).Draw(t, "side"), one(harmless...)
			if rapid.IntRange(0, 3).Draw(t, "computes") == 0 {
				wrapping, want = one(computing...), ""
			}
			sides[i] = strings.Replace(wrapping, "#", sides[i], 1)
		}
		comparison := strings.Join(rapid.Permutation(sides).Draw(t, "order"), one("<", " >= ", ">"))
		around := one("#", "a or # and b", "f(#, 1)", "select from m where # order by 1", "return #;")
		text := strings.Replace(around, "#", comparison, 1)
		uses := sqltext.ClockUses(text)
		var got strings.Builder
		for _, o := range uses[0].Operands {
			got.WriteString(o.Name[len(o.Name)-1])
		}
		if len(uses) != 1 || got.String() != want {
			t.Fatalf("%s: got %+v, want the column %q", text, uses, want)
		}
	})
}

func FuzzClockUses(f *testing.F) {
	f.Add("select now() between a and (m.b)::timestamp, age(a) in (select 1) limit 'now'::date")
	f.Add("with c(a) as (values (timezone('utc', now()) < a)) select (select now())) rows 1 preceding")
	f.Add("least(a + 3 * interval '1' day, cast(b as date), 'infinity') > now() - ('1 h'::interval)")
	f.Add("a between symmetric date_trunc('month'::text, now(), 'UTC') and date(localtimestamp(3))")
	f.Fuzz(func(t *testing.T, text string) {
		sqltext.Operands(text)
		for _, use := range sqltext.ClockUses(text) {
			hasOperator := strings.ContainsAny(text, "<>") ||
				strings.Contains(strings.ToLower(text), "between")
			if len(use.Operands) > 0 && !hasOperator {
				t.Errorf("%+v compares nothing", use)
			}
			if _, err := sqltext.Fragment("0" + use.Steps); err != nil {
				t.Errorf("the steps %q: %v", use.Steps, err)
			}
		}
		if sqltext.MayDefine(text, "a") && !strings.ContainsAny(text, "aA") {
			t.Error("the text defines a name that it lacks")
		}
	})
}

func FuzzStatementClock(f *testing.F) {
	for _, text := range []string{
		"select NOW ( /* */ ), current_timestamp(3), localtimestamp", "localtimestamp(now())",
		`select 'now()', "now"(), my.now(), now, 1 as localtimestamp -- now()`, "now() '",
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got := sqltext.WithStatementClock(text)
		if len(sqltext.ClockUses(text)) == 0 && got != text {
			t.Fatalf("%q has no clock, but becomes %q", text, got)
		}
		if again := sqltext.WithStatementClock(got); again != got {
			t.Fatalf("%q becomes %q, and then %q", text, got, again)
		}
	})
}
