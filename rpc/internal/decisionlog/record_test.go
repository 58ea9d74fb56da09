package decisionlog_test

import (
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/rpc/internal/decisionlog"
)

func TestJSONHasOnlyTheCodes(t *testing.T) {
	got := decisionlog.AppendJSON(nil, &decisionlog.Record{
		Time:    time.Date(2027, 1, 5, 11, 0, 0, 120_456_789, time.FixedZone("", 3600)),
		Reasons: []string{"role_unknown: a", "role_unknown: b", "credits_insufficient: 7 available"},
		Err:     errors.New("secret"),
	})
	const want = `{"time":"2027-01-05T10:00:00.120Z",` +
		`"reasons":["role_unknown","credits_insufficient"]}`
	if string(got) != want {
		t.Errorf("got %s", got)
	}
}

func TestTextStaysText(t *testing.T) {
	odd := rapid.SampledFrom([]string{`"`, `\`, "\n", "\x1b", "\xff", "\u2028", "\U000e0001", "é"})
	rapid.Check(t, func(t *rapid.T) {
		parts := rapid.SliceOf(rapid.OneOf(odd, rapid.String())).Draw(t, "parts")
		text := strings.Repeat(strings.Join(parts, ""), rapid.IntRange(1, 600).Draw(t, "times"))
		r := decisionlog.Record{User: text, Operation: text, Roles: slices.Repeat([]string{text}, 200)}
		r.Path = text
		line := string(decisionlog.AppendJSON(nil, &r))
		isUnprintable := func(c rune) bool { return !strconv.IsPrint(c) }
		if len(line) >= 16<<10 || strings.ContainsFunc(line, isUnprintable) {
			t.Fatalf("%d bytes: %q", len(line), line)
		}
		var got struct {
			User, Path string
			Roles      []string
			MoreRoles  int `json:"more_roles"`
		}
		if err := json.Unmarshal([]byte(line), &got); err != nil || len(got.Roles)+got.MoreRoles != 200 {
			t.Fatal(err, line)
		}
		valid := string([]rune(text))
		for limit, field := range map[int]string{512: got.User, 256: got.Path} {
			if want := strings.ToValidUTF8(valid[:min(limit, len(valid))], ""); field != want {
				t.Fatalf("got %q, want %q", field, want)
			}
		}
	})
}
