package shard

import (
	"slices"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/subscriber"
)

// A user often chooses the tenant's name, in a URL, and an origin may be lenient about it:
//
//  1. The user asks for ACME. The origin takes that for acme, and the node caches its answers.
//  2. The user is suspended. The event is on a channel of acme.
//
// So a tenant also follows the channels of its plain forms. The node cannot know whether those are
// the same tenant. Their events therefore only raise a doubt, and pass on neither key nor value.

// generatedIDLength is the length of the shortest common generated ID, an ObjectID.
const generatedIDLength = 24

// plainForms returns the names that an origin may take a tenant for. It may repeat that name.
func plainForms(name string) []string {
	plain := cache.PlainForm(name)
	forms := []string{plain}

	// MySQL, Rails, and parseInt read 7 in 7.0 and 7-acme. But all ULIDs begin with 01, so each
	// event of a tenant 1 would put them all in doubt.
	digits := len(name) - len(strings.TrimLeft(name, "0123456789"))
	if digits > 0 && len(name) < generatedIDLength {
		forms = append(forms, cache.PlainForm(name[:digits]))
	}

	// PostgreSQL and Python also read a UUID with other hyphens, or without any.
	hex := strings.ReplaceAll(plain, "-", "")
	if len(hex) == 32 && strings.Trim(hex, "0123456789abcdef") == "" {
		parts := []string{hex[:8], hex[8:12], hex[12:16], hex[16:20], hex[20:]}
		forms = append(forms, strings.Join(parts, "-"))
	}
	return forms
}

// otherForms returns the plain forms of a tenant that differ from it, as this node spells them.
func (s *tenantSet) otherForms(name string) (others []string) {
	for _, form := range plainForms(name) {
		form = s.fold(form)
		if form != name && !slices.Contains(others, form) {
			others = append(others, form)
		}
	}
	return others
}

// doubtSpellings raises the generation of some kinds, or else of all, in the other spellings of a
// tenant. The origin may lag behind the change, so a second doubt follows when it has caught up.
func (n *Node) doubtSpellings(name string, kinds []*cache.Kind) {
	if len(kinds) == 0 {
		kinds = n.kinds.Load().cached
	}
	for _, t := range n.channels.spellingsOf(name) {
		n.metrics.doubt(subscriber.CauseSpelling)
		t.doubt(kinds)
		if lag := n.cache.PromisedLag(); lag > 0 {
			t.doubtLater(lag, kinds)
		}
	}
}

// doubtLater doubts kinds after a delay. It replaces an earlier call's doubt of the same kinds, so
// a tenant has at most one timer for each kind.
func (t *tenant) doubtLater(delay time.Duration, kinds []*cache.Kind) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.laterDoubts == nil {
		t.laterDoubts = make(map[*cache.Kind]*time.Timer)
	}
	for _, k := range kinds {
		if timer := t.laterDoubts[k]; timer != nil {
			timer.Reset(delay)
			continue
		}
		t.laterDoubts[k] = time.AfterFunc(delay, func() { t.doubt([]*cache.Kind{k}) })
	}
}

// passToSpellings is doubtSpellings for the kinds that an event changes.
func (n *Node) passToSpellings(e *subscriber.Event) {
	if e.TenantDeleted {
		n.doubtSpellings(e.Tenant, nil)
		return
	}
	kinds := make([]*cache.Kind, 0, 4)
	for i := range e.Changes {
		k := n.kinds.Load().byName[e.Changes[i].Kind]
		if k != nil && !slices.Contains(kinds, k) {
			kinds = append(kinds, k)
		}
	}
	if len(kinds) > 0 {
		n.doubtSpellings(e.Tenant, kinds)
	}
}
