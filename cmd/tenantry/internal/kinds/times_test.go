package kinds

import (
	"strings"
	"testing"
)

func TestSpellingsOfTimes(t *testing.T) {
	for text, want := range map[string]string{
		" Ends_At ":                         "ends_at",
		`"each day"`:                        `"each day"`,
		"each":                              "each",
		"EACH Month":                        "each month",
		`"a = now()"+1 DAYS-120 minute`:     `"a = now()" + 1 day - 2 hours`,
		"a + 24 hours = now() - 90 seconds": "a + 24 hours = now() - 90 seconds",
		"a + 0 days = now()":                "a",
		"":                                  errNoTime.Error(),
		"each second":                       errNoTime.Error(),
		"a + 1 month":                       errNoTime.Error(),
		"a = now() = now()":                 errNoTime.Error(),
		"a - 40001 days":                    errLargeShift.Error(),
		"a + 5124096 hours":                 errLargeShift.Error(),
		"a - 99999999999999999999 days":     errLargeShift.Error(),
		"a" + strings.Repeat(" + 1 day", 9): errLargeShift.Error(),
	} {
		parsed, err := ParseTime(text)
		got := parsed.String()
		if err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func FuzzTime(f *testing.F) {
	f.Add(`"endsAt" + 3 days - 61 minutes = now() - 1 microsecond`)
	f.Add("each week")
	f.Fuzz(func(t *testing.T, text string) {
		parsed, err := ParseTime(text)
		if err != nil {
			return
		}
		if again, err := ParseTime(parsed.String()); again != parsed {
			t.Errorf("%q reads as %q, %v", parsed, again, err)
		}
	})
}
