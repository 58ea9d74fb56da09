package kinds

import (
	"bytes"
	"fmt"
	"strings"
)

// Mistake is a way in which a permission does not mean what it seems to.
type Mistake int

// The mistakes. Decisions read these signs as plain text.
const (
	NoMistake Mistake = iota
	Negation          // such as -crm.leads.delete
	InnerStar         // such as crm.*.read
)

// negationSigns begin a permission that looks like a denial.
const negationSigns = "-!~"

// MistakeOf returns the mistake in a permission.
func MistakeOf(permission string) Mistake {
	switch {
	case strings.IndexAny(permission, negationSigns) == 0:
		return Negation
	case strings.Contains(strings.TrimSuffix(permission, "*"), "*"):
		return InnerStar
	}
	return NoMistake
}

// Warning is a permission of a role or a plan with a mistake.
type Warning struct {
	Tenant, Kind, Key, Permission string
	Mistake                       Mistake
}

// Advice says what the permission does, and what to write instead.
func (w Warning) Advice() string {
	if w.Mistake == Negation {
		return fmt.Sprintf("%.80q denies nothing; put the operation into the member except", w.Permission)
	}
	granted := "the operation with exactly this name"
	if prefix, ok := strings.CutSuffix(w.Permission, "*"); ok {
		granted = fmt.Sprintf("operations that begin with the text %.80q", prefix)
	}
	before, _, _ := strings.Cut(w.Permission, "*")
	return fmt.Sprintf("%.80q grants only %s, because a star is a wildcard only at the end; "+
		"list the operations, or write the wider %.80q", w.Permission, granted, before+"*")
}

// OnWarning makes the set report the warnings of each document and event. Call it before the first
// use of the set. Calls of report may overlap, and must return at once.
func (s *Set) OnWarning(report func(Warning)) {
	for _, k := range s.kinds {
		if k.grantsPermissions() {
			k.onWarning = report
		}
	}
}

func (k *Kind) grantsPermissions() bool { return k.spec.Name == "role" || k.spec.Name == "plan" }

func (k *Kind) reportWarnings(tenant, key string, value []byte) {
	if k.onWarning != nil {
		k.eachWarning(tenant, key, value, k.onWarning)
	}
}

// eachWarning reports the first permission with each mistake in a canonical value.
func (k *Kind) eachWarning(tenant, key string, value []byte, report func(Warning)) {
	permissions, _ := lookup(value, []string{"permissions"})
	if !bytes.HasPrefix(permissions, []byte("[")) {
		return // a decision reports a value of another shape
	}
	seen := map[Mistake]bool{NoMistake: true}
	for raw := range elements(permissions) {
		if raw[0] != '"' || !bytes.ContainsAny(raw, negationSigns+`*\`) {
			continue // most permissions need no decoding
		}
		permission, _ := unquote(raw)
		if mistake := MistakeOf(permission); !seen[mistake] {
			seen[mistake] = true
			report(Warning{tenant, k.spec.Name, key, permission, mistake})
		}
	}
}
