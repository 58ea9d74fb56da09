package late

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache/internal/clock"
)

// TestCases replays the files in testdata, with a MaxLag of 10 s, a bound of 4 s, and a TTL of 1 h.
// An empty line begins another item. The other lines are comments, or
//
//	TIME held|event|result|cached STATE [-> VERDICT]
//
// A state is a value with an optional @version. The value ? is unknown, and - is an absence.
func TestCases(t *testing.T) {
	files, _ := filepath.Glob("testdata/*.txt")
	if len(files) == 0 {
		t.Fatal("no cases")
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		var it item
		for n, line := range strings.Split(string(text), "\n") {
			step, want, _ := strings.Cut(line, " -> ")
			switch words := strings.Fields(step); {
			case len(words) == 0:
				it = item{}
			case words[0] != "#":
				if got := it.replay(t, words); got != want {
					t.Errorf("%s:%d: got %q, want %q", file, n+1, got, want)
				}
			}
		}
	}
}

const begin = clock.Instant(clock.Past)

// item is a claim, and what an entry would know.
type item struct {
	claim Claim
	held  Statement
	floor uint64
}

func (it *item) replay(t *testing.T, words []string) (verdict string) {
	after, err := time.ParseDuration(words[0])
	if err != nil || len(words) != 3 {
		t.Fatalf("cannot read %q", words)
	}
	rule, at, state := NewRule(10*time.Second, 4*time.Second), begin.Add(after), parseState(words[2])
	switch words[1] {
	case "held":
	case "event":
		e := Event{Says: state, Held: it.held, Floor: it.floor, Published: at, At: at}
		if !rule.Hear(&it.claim, &e, time.Hour) {
			return "repetition"
		}
		if e.IsLower() {
			return "lower"
		}
	case "result", "cached":
		v := rule.Judge(&it.claim, &Result{state, at, words[1] == "cached"})
		verdict = [...]string{"undecided", "agrees", "restored", "contradicts", "predates"}[v.Finding]
		if v.KnownOld {
			verdict += ", known old"
		}
		if v.Finding == Contradicts {
			verdict += fmt.Sprint(", again at ", rule.NextTry(&it.claim, at, v.PastMaxLag).Sub(begin))
		}
		if v.IsBehind() {
			return verdict
		}
		if v.RecheckAt != 0 {
			verdict += fmt.Sprintf(", recheck at %v, fresh until %v",
				v.RecheckAt.Sub(begin), v.FreshUntil.Sub(begin))
		}
		it.claim.Accept(state, v.Finding)
		it.floor = 0
	default:
		t.Fatalf("unknown step %q", words)
	}
	it.held, it.floor = state, max(it.floor, state.Version)
	return verdict
}

func parseState(text string) (s Statement) {
	value, version, versioned := strings.Cut(text, "@")
	s.Versioned = versioned
	s.Version, _ = strconv.ParseUint(version, 10, 64)
	if value != "?" {
		s.Value = DigestOf([]byte(value), value == "-")
	}
	return s
}
