package kinds

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// definition hashes the settings that decide a kind's values, independent of their order and
// spelling in the file. The envelope counts too, because a node with a wrong one misses changes.
// Durations do not, except whether confirm_after is zero, and neither do the values of headers,
// which may be secrets. So an operator can change them node by node.
//
// The hash covers the JSON of all remaining fields of kindSpec, which is unambiguous and equal in
// every process. A release that adds a field should leave it out while it is not set. Otherwise,
// nodes exchange no entries with earlier releases. That is safe, whereas forgetting a field would
// not be.
func definition(spec *kindSpec, aliases map[string][]string, o *Options) uint64 {
	normal := *spec
	normal.Topics, normal.TTL, normal.NegativeTTL, normal.MaxStale = nil, 0, 0, 0
	if !spec.KeyCase.Folds() {
		normal.KeyCase = ""
	}
	normal.ConfirmAfter = min(spec.ConfirmAfter, 1)
	for _, t := range spec.Topics {
		t.Aliases = nil
		if o.Aliases {
			t.Aliases = aliases[t.Name]
		}
		normal.Topics = append(normal.Topics, t)
	}
	slices.SortFunc(normal.Topics, func(a, b topicSpec) int { return cmp.Compare(a.Name, b.Name) })
	normal.restoreReleasedText()
	text, err := json.Marshal(normal)
	if err != nil {
		panic(err) // strings, booleans, and numbers always marshal
	}
	if len(spec.Topics) > 0 {
		text = append(text, o.Envelope.definition()...)
	}
	if o.TenantInHeader || spec.Origin.Headers.NameTenant() {
		text = append(text, tenantPlaceholder...) // as in the hashes of 0.8.0
	}
	if strings.Contains(spec.Origin.List, "?") {
		text = append(text, '?') // 0.8.0 may drop the query, and hold items of other tenants
	}
	if spec.addsExceptionsOfDocuments() || spec.addsExceptionsOfEvents() {
		text = append(text, exceptMember...) // the values of 0.8.0 lack the exceptions
	}
	return xxhash.Sum64(text)
}

// restoreReleasedText puts the first expressions of user-status in place of their successors.
// Stored copies of the presets may have either, and nodes of 0.8.0 hash the first. Without it,
// they would hand over no entries of that kind during an upgrade. A successor may only accept more:
// each decision from a value of the first expression must stay the same.
func (spec *kindSpec) restoreReleasedText() {
	released := map[string]string{
		"type(event.data.status) == string && type(event.data.roles) == list " +
			"&& ids(event.data.roles).all(r, type(r) == string)": "type(event.data.status) == string " +
			"&& type(event.data.roles) == list && event.data.roles.all(r, type(r) == string)",
		"ids(event.data.roles)": "event.data.roles",
		"type(doc.status) == string && (!has(doc.roles) || type(ids(doc.roles)) == list " +
			"&& ids(doc.roles).all(r, type(r) == string))": "type(doc.status) == string " +
			"&& type(doc.roles) == list && doc.roles.all(r, type(r) == string)",
		"has(doc.roles) ? ids(doc.roles) : []": "doc.roles",
	}
	restore := func(text *string) { *text = cmp.Or(released[*text], *text) }
	restore(&spec.Event.Sets)
	restore(&spec.Document.Valid)
	for _, v := range []*valueSpec{&spec.Event.Value, &spec.Document.Value} {
		v.Members = slices.Clone(v.Members)
		for i := range v.Members {
			restore(&v.Members[i].Expression)
		}
	}
}
