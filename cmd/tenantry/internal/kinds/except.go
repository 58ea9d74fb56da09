package kinds

import (
	"fmt"
	"slices"
)

const exceptMember = "except"

// UnnamedException is a role or a plan that has come with exceptions, although its kind does not
// name them.
//
// The presets for crm name none. That would take another definition of role than earlier
// releases have, so nodes would share no roles during an upgrade.
type UnnamedException struct {
	Kind        *Kind
	Tenant, Key string

	isKept bool // as a part of a whole document
}

// IsIgnored reports whether decisions miss the exceptions, given whether a role's exceptions count.
func (e UnnamedException) IsIgnored(countInRoles bool) bool {
	isRead := countInRoles || e.Kind.Name() == "plan"
	return !e.isKept || !isRead
}

// Advice says what to write. It names no tenant.
func (e UnnamedException) Advice() string {
	return fmt.Sprintf("the origin sends except in a %s, but decisions ignore it, and allow those "+
		"operations; under kinds.overrides, write %s", e.Kind.Name(), e.Kind.overrideForExceptions())
}

// OnUnnamedException is [Set.OnWarning] for an [UnnamedException].
func (s *Set) OnUnnamedException(report func(UnnamedException)) {
	for _, k := range s.kinds {
		if k.grantsPermissions() && !k.NamesMember(exceptMember) {
			k.onException = report
		}
	}
}

// reportException looks for exceptions in the object at a path of a document or an event. Read has
// the members that the kind reads there.
func (k *Kind) reportException(m *input, value []byte, read []string, path ...string) {
	if k.onException == nil {
		return
	}
	sent, _ := m.lookup(append(path, exceptMember))
	if !hasExceptions(sent) {
		return
	}
	_, err := lookup(value, []string{exceptMember})
	isKept := err == nil
	isApplied := !isKept && slices.Contains(read, exceptMember) // by an expression
	if !isApplied {
		k.onException(UnnamedException{Kind: k, Tenant: m.tenant, Key: m.key, isKept: isKept})
	}
}

// hasExceptions reports whether JSON is a list or a text that is not empty.
func hasExceptions(raw []byte) bool {
	if len(raw) <= len("[]") {
		return false
	}
	return raw[0] == '"' || (raw[0] == '[' && raw[space(raw, 1)] != ']')
}

// overrideForExceptions returns the entry of kinds.overrides that makes exceptions count.
func (k *Kind) overrideForExceptions() string {
	value := func(v valueSpec, source string) string {
		members := fmt.Sprintf("except: 'has(%s) && %[1]s != null ? %[1]s : []'", source+".except")
		if len(v.Members) == 0 {
			members = "permissions: " + source + ".permissions, " + members
		}
		return "{value: {" + members + "}}"
	}
	keys := "document: " + value(k.spec.Document.Value, "doc")
	if k.spec.Event.Value.given() {
		keys += ", event: " + value(k.spec.Event.Value, "event.data")
	}
	return k.spec.Name + ": {" + keys + "}"
}
