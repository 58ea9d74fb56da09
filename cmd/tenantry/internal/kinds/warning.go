package kinds

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/tenantry/tenantry/subscriber/rawjson"
)

// Mistake is a way in which a permission or an exception does not mean what it seems to.
type Mistake int

// The mistakes. Decisions read these signs as plain text.
const (
	NoMistake        Mistake = iota
	Negation                 // such as -crm.leads.delete
	InnerStar                // such as crm.*.read
	SpacedPermission         // such as "docs.read docs.write"
	IdleException            // such as doc.delete beside the permission docs.*

	// Mistakes is the length of an array with an element for each of them.
	Mistakes
)

// negationSigns begin a permission that looks like a denial.
const negationSigns = "-!~"

// MistakeOf returns the mistake in a permission.
func MistakeOf(permission string) Mistake {
	switch {
	case permission != "" && strings.Contains(negationSigns, permission[:1]):
		return Negation
	case hasStraySpace(permission):
		return SpacedPermission
	case strings.Contains(strings.TrimSuffix(permission, "*"), "*"):
		return InnerStar
	}
	return NoMistake
}

func hasSpace(text string) bool {
	for _, c := range text {
		if (c <= ' ' || c > unicode.MaxASCII) && unicode.IsSpace(c) { // most signs need no call
			return true
		}
	}
	return false
}

// hasStraySpace reports whether white space surrounds an operation, or joins two. It spares names
// such as "edit articles" and "GET /docs".
func hasStraySpace(text string) bool {
	if !hasSpace(text) {
		return false
	}
	operations := 0
	for word := range strings.FieldsSeq(text) {
		if strings.ContainsAny(word, ".:_/*") {
			operations++
		}
	}
	return operations > 1 || strings.TrimSpace(text) != text
}

// mistakeOfException returns the mistake in an exception. Decisions give several meanings to one
// with blanks, commas, or semicolons, so only a single word of ASCII is judged. The permissions are
// in lowercase.
func mistakeOfException(exception string, permissions []string) Mistake {
	mayBeBlankOrSeparator := func(c rune) bool { return c <= ' ' || c > '~' || c == ',' || c == ';' }
	if strings.ContainsFunc(exception, mayBeBlankOrSeparator) {
		return NoMistake
	}
	exception = strings.ToLower(exception)
	isNarrowed := func(permission string) bool { return mayNarrow(exception, permission) }
	if slices.ContainsFunc(permissions, isNarrowed) {
		return NoMistake
	}
	return IdleException
}

// mayNarrow reports whether an exception and a permission may cover the same operation. It ignores
// the text between the stars of an exception, so it errs toward yes.
func mayNarrow(exception, permission string) bool {
	head, _, hasStar := strings.Cut(exception, "*")
	if prefix, isWildcard := strings.CutSuffix(permission, "*"); isWildcard {
		return strings.HasPrefix(head, prefix) || (hasStar && strings.HasPrefix(prefix, head))
	}
	if !hasStar {
		return exception == permission
	}
	tail := exception[strings.LastIndexByte(exception, '*')+1:]
	rest, hasHead := strings.CutPrefix(permission, head)
	return hasHead && strings.HasSuffix(rest, tail)
}

// Warning is a permission or an exception of a role or a plan with a mistake.
type Warning struct {
	Tenant, Kind, Key, Permission string
	Mistake                       Mistake
}

// String returns the advice as a sentence.
func (w Warning) String() string {
	if w.Mistake == IdleException {
		return "the exception " + w.Advice()
	}
	return "the permission " + w.Advice()
}

// Advice says what the permission does, and what to write instead.
func (w Warning) Advice() string {
	switch w.Mistake {
	case Negation:
		return fmt.Sprintf("%.80q denies nothing; put the operation into the field except", w.Permission)
	case SpacedPermission:
		return fmt.Sprintf("%.80q names one operation, with white space in its name; put a comma "+
			"between two operations, or remove the space", w.Permission)
	case IdleException:
		return fmt.Sprintf("%.80q excepts nothing, because no permission of its %s covers it; "+
			"correct its spelling, or remove it", w.Permission, w.Kind)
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
		k.onWarning = report
	}
}

func (spec *kindSpec) grantsPermissions() bool { return spec.Name == "role" || spec.Name == "plan" }

func (k *Kind) reportWarnings(tenant, key string, value []byte) {
	if k.onWarning != nil {
		k.EachWarning(tenant, key, value, k.onWarning)
	}
}

// maxComparedBytes bounds the work for a document, whose exceptions each meet all its permissions.
const maxComparedBytes = 1 << 20

// EachWarning reports the first permission or exception with each mistake in a canonical value.
func (k *Kind) EachWarning(tenant, key string, value []byte, report func(Warning)) {
	if !k.spec.grantsPermissions() {
		return
	}
	seen := [Mistakes]bool{NoMistake: true}
	note := func(text string, mistake Mistake) {
		if !seen[mistake] {
			seen[mistake] = true
			report(Warning{tenant, k.spec.Name, key, text, mistake})
		}
	}
	permissions := textsOf(value, "permissions")
	for i, permission := range permissions {
		note(permission, MistakeOf(permission))
		permissions[i] = strings.ToLower(permission)
	}
	compared := 0
	for _, exception := range textsOf(value, "except") {
		compared += (1 + len(exception)) * len(permissions)
		if compared > maxComparedBytes {
			return
		}
		note(exception, mistakeOfException(exception, permissions))
	}
}

// textsOf returns the strings in an array. A decision reports a member of another shape.
func textsOf(value []byte, member string) []string {
	array, _ := lookup(value, []string{member})
	if !bytes.HasPrefix(array, []byte("[")) {
		return nil
	}
	all := make([]string, 0, bytes.Count(array, []byte(`"`))/2)
	for raw := range rawjson.Elements(array) {
		if raw[0] == '"' {
			text, _ := rawjson.Unquote(raw)
			all = append(all, text)
		}
	}
	return all
}
