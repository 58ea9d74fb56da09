package kinds_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/subscriber"
)

func TestWarningsInDocumentsAndEvents(t *testing.T) {
	set, err := kinds.Preset(kinds.SaaS, kinds.Options{})
	if err != nil {
		t.Fatal(err)
	}
	var got []kinds.Warning
	set.OnWarning(func(w kinds.Warning) { got = append(got, w) })
	for _, document := range []string{
		`{"roleId":"plain","permissions":["crm.lead-lists.read","*",""],"except":["-a","a.*.b"]}`,
		`{"roleId":"sales","permissions":["crm.*","-crm.leads.delete","!b","*:*","a.*.b"]}`,
		`{"roleId":"escaped","permissions":["a.\u002a","a.\u002a.b"]}`,
	} {
		if _, _, _, _, err := set.Kind("role").Map([]byte(document)); err != nil {
			t.Fatal(err)
		}
	}
	data := []byte(`{"permissions":["**","!a"]}`)
	event := &subscriber.Event{Tenant: "t", Topic: "plans", Data: data}
	if _, err := set.Changes(event); err != nil {
		t.Fatal(err)
	}
	want := []kinds.Warning{
		{"", "role", "sales", "-crm.leads.delete", kinds.Negation},
		{"", "role", "sales", "*:*", kinds.InnerStar},
		{"", "role", "escaped", "a.*.b", kinds.InnerStar},
		{"t", "plan", "t", "**", kinds.InnerStar},
		{"t", "plan", "t", "!a", kinds.Negation},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func saasRole(tb testing.TB) *kinds.Kind {
	tb.Helper()
	set, err := kinds.Preset(kinds.SaaS, kinds.Options{})
	if err != nil {
		tb.Fatal(err)
	}
	return set.Kind("role")
}

func lastMistake(role *kinds.Kind, permission, exception string) (last kinds.Mistake) {
	value := fmt.Appendf(nil, `{"permissions":["z",%q],"except":["z",%q]}`, permission, exception)
	role.EachWarning("t", "editor", value, func(w kinds.Warning) { last = w.Mistake })
	return last
}

func TestMistakesInExceptions(t *testing.T) {
	role := saasRole(t)
	for _, tt := range []struct {
		permission, exception string
		want                  kinds.Mistake
	}{
		{"docs.*", "docs.delete docs.purge", kinds.NoMistake},
		{"docs.*", "docs.delete\u00a0", kinds.NoMistake},
		{"*", "delete\tpurge", kinds.NoMistake},
		{"docs.* teams.*", "z", kinds.SpacedPermission},
		{" docs.read", "z", kinds.SpacedPermission},
		{"edit *", "edit articles", kinds.NoMistake},
		{"GET /docs/*", "GET /docs/secret", kinds.NoMistake},
		{"docs.*", "doc.delete", kinds.IdleException},
		{"docs.*", "docs", kinds.IdleException},
		{"docs.*", "Docs.*", kinds.NoMistake},
		{"docs.read", "*.delete", kinds.IdleException},
		{"docs.read", "docs.delete", kinds.IdleException},
	} {
		if got := lastMistake(role, tt.permission, tt.exception); got != tt.want {
			t.Errorf("%+v: got %d", tt, got)
		}
	}
}

func TestExceptionWithEffectIsNoMistake(t *testing.T) {
	role := saasRole(t)
	rapid.Check(t, func(t *rapid.T) {
		exception := rapid.StringMatching(`[ab*]{1,6}`).Draw(t, "exception")
		permission := rapid.StringMatching(strings.ReplaceAll(exception, "*", "[ab]*")).Draw(t, "name")
		if end := rapid.IntRange(-1, len(permission)).Draw(t, "end"); end >= 0 {
			permission = permission[:end] + "*"
		}
		if got := lastMistake(role, permission, exception); got != kinds.NoMistake {
			t.Fatalf("beside %q: got %d", permission, got)
		}
	})
}

func BenchmarkWarnings(b *testing.B) {
	role := saasRole(b)
	document := []byte(`{"roleId":"a","permissions":[` + strings.Repeat(`"crm.leads.read",`, 19) +
		`"docs.*"],"except":["docs.delete","docs.purge"]}`)
	b.Run("value", func(b *testing.B) {
		for b.Loop() {
			if _, err := role.Value("t", "a", document); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("warnings", func(b *testing.B) {
		for b.Loop() {
			role.EachWarning("t", "a", document, func(w kinds.Warning) { b.Fatal(w) })
		}
	})
}
