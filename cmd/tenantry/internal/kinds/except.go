package kinds

import (
	"bytes"
	"slices"

	"github.com/tenantry/tenantry/subscriber/rawjson"
)

// A role or a plan whose value dropped the field except would permit too much. So each keeps it,
// unless its expressions deal with the field themselves.

const (
	exceptMember = "except"
	// someExceptions is a part of each compact value whose list of exceptions begins with one.
	someExceptions = `"except":["`
)

// addsExceptions reports whether a value of the kind gets the exceptions of its source. Read has
// the members of the source that expressions name.
func (spec *kindSpec) addsExceptions(value valueSpec, read []string) bool {
	isNamed := slices.ContainsFunc(value.Members, func(m memberSpec) bool {
		return m.Name == exceptMember
	})
	isHandled := isNamed || slices.Contains(read, exceptMember)
	return spec.grantsPermissions() && value.given() && !isHandled
}

func (spec *kindSpec) addsExceptionsOfEvents() bool {
	return spec.addsExceptions(spec.Event.Value, spec.Event.members())
}

func (spec *kindSpec) addsExceptionsOfDocuments() bool {
	read, _ := spec.Document.members()
	return spec.addsExceptions(spec.Document.Value, read)
}

// withExceptions adds the member except of the object at a path of a message to a value. A value
// without exceptions keeps its bytes. A member of a wrong type is added too, so that decisions
// refuse it.
func withExceptions(value []byte, m *input, path ...string) []byte {
	sent, _ := m.lookup(append(path, exceptMember))
	var except bytes.Buffer
	rawjson.Compact(&except, sent)
	if isNothing(except.Bytes()) || value[0] != '{' {
		return value
	}
	if _, err := lookup(value, []string{exceptMember}); err == nil {
		return value
	}
	object := value[:len(value)-1]
	if len(object) > len("{") {
		object = append(object, ',')
	}
	return slices.Concat(object, []byte(`"except":`), except.Bytes(), []byte("}"))
}

// isNothing reports whether compact JSON is missing, or one of the ways to send no exceptions.
func isNothing(except []byte) bool {
	switch string(except) {
	case "", "null", "[]", "[null]", "{}", `""`, "false":
		return true
	}
	return false
}
