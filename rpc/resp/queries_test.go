package resp

import (
	"bytes"
	"testing"
	"time"
)

// A user may have any name. A check for the user "current" must not become one without a user.
func TestCurrentInCheck(t *testing.T) {
	type parsed struct {
		user    string
		current bool
	}
	for rest, want := range map[string]parsed{
		"u CURRENT": {"u", true}, "u current QUANTITY 2": {"u", true},
		"u QUANTITY 2 CURRENT": {"u", true}, "QUANTITY 1 CURRENT": {"", true},
		"current": {"current", false}, "current QUANTITY 2": {"current", false},
		"current CURRENT": {"current", true}, "QUANTITY CURRENT": {"QUANTITY", true},
	} {
		var q query
		err := q.parseCheck(bytes.Fields([]byte("TENANTRY.CHECK t op " + rest)))
		bounds := q.bounds(time.Time{})
		if got := (parsed{q.question.User, bounds.ShowsEverything()}); err != nil || got != want {
			t.Errorf("%s: got %+v, %v, want %+v", rest, got, err, want)
		}
	}
}
