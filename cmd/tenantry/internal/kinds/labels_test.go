package kinds_test

import (
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

// columns takes labels. A list's label ends in [].
func columns(labels ...string) (all []kinds.Column) {
	for _, text := range labels {
		label, isList := strings.CutSuffix(text, "[]")
		all = append(all, kinds.Column{Label: label, MayBeList: isList})
	}
	return all
}

func TestCheckLabels(t *testing.T) {
	set, err := kinds.Preset(kinds.SaaS, kinds.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct{ kind, given, refused, dropped string }{
		{
			kind: "role", given: "permissions",
			refused: "excpet excet Except expect xecept exceptions[] excluded[] deny[] excpts[] " +
				"not_allowed[] array[] case[] ?column?[]",
			dropped: "name accept exempt expert exchange_rate excluded lock_version tags[] blocked_ips[]",
		},
		{kind: "plan", given: "permissions except", dropped: "excpet deny[] array[]"},
		{
			kind: "user-status", given: "status",
			refused: "rolse role ROLES role_ids[] array_agg[] acount",
			dropped: "amount count account_id session revision state role_changed_at deny[]",
		},
		{kind: "user-status", given: "status roles", dropped: "role role_id"},
		{
			kind: "credit-balance", refused: "availablecredits available_credits unlimted",
			dropped: "limited",
		},
	} {
		check := func(label string) ([]string, error) {
			labels := append(strings.Fields(test.given), "tenant", "key", label)
			return set.Kind(test.kind).CheckLabels(columns(labels...))
		}
		for label := range strings.FieldsSeq(test.refused) {
			if _, err := check(label); err == nil {
				t.Errorf("%s accepts %s", test.kind, label)
			}
		}
		for label := range strings.FieldsSeq(test.dropped) {
			dropped, err := check(label)
			if err != nil || !slices.Equal(dropped, []string{strings.TrimSuffix(label, "[]")}) {
				t.Errorf("%s with %s: got %v, %v", test.kind, label, dropped, err)
			}
		}
	}

	t.Run("each slip of a finger is refused", rapid.MakeCheck(func(t *rapid.T) {
		k := set.Kind(rapid.SampledFrom(kinds.Inputs()).Draw(t, "kind"))
		labels := slices.Clone(k.DocumentMembers())
		column := rapid.IntRange(0, len(labels)-1).Draw(t, "column")
		meant := labels[column]
		at := rapid.IntRange(1, len(meant)-1).Draw(t, "at")
		letter := rapid.StringMatching(`[a-zA-Z_ ]`).Draw(t, "letter")
		labels[column] = rapid.SampledFrom([]string{
			meant[:at] + meant[at+1:],
			meant[:at] + letter + meant[at:],
			meant[:at] + letter + meant[at+1:],
			meant[:at-1] + meant[at:at+1] + meant[at-1:at] + meant[at+1:],
		}).Draw(t, "label")
		if _, err := k.CheckLabels(columns(labels...)); (err == nil) != (labels[column] == meant) {
			t.Errorf("%v: got %v", labels, err)
		}
	}))
}

func TestLabelsOfAWholeDocument(t *testing.T) {
	set, err := kinds.Parse("k.yaml", []byte(`kinds:
  - {name: role, class: reference, ttl: 1m, postgres: {query: table roles}}`), kinds.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for label, isRefused := range map[string]bool{"excpet": true, "except": false, "denied[]": false} {
		dropped, err := set.Kind("role").CheckLabels(columns("permissions", label))
		if (err != nil) != isRefused || dropped != nil {
			t.Errorf("%s: got %v, %v", label, dropped, err)
		}
	}
}
