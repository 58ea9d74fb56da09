package samplewrapper

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// family is a group of paths with one form of document. Families of the same table are views of the
// same records.
type family struct {
	// name is the path of the list after the tenant.
	name    string
	pattern string // path of an item, if it is not name/{key}
	list    string // path of the list, if it is not name
	listed  bool
	table   table
	// topic is the canonical topic. event is the event type without "-changed".
	topic, event string
	// id and eventID name the member with the key, in documents and in events. Default: id.
	// Without id, a tenant has one item, whose key is empty.
	id, eventID string
	// keyParts replace id and eventID. Each has a part of the key, which has slashes in between.
	keyParts []string
	// version is the member of a document that has the version. Default: version.
	version string
	// fields are the members that a PUT may set, in the order of the document.
	fields []field
	// object replaces fields. It is the field of the record that takes the whole body.
	object string
	// changes returns the data of an event besides the key. Nil: an event has only the key.
	changes func(old, now record) []member
}

// field is a member of a document and of a record.
type field struct {
	name     string
	check    func(json.RawMessage) error
	required bool
	initial  string // JSON text for a record without the field
}

// member is a member of a JSON object.
type member struct {
	name  string
	value json.RawMessage
}

// itemPattern returns the path of an item after the tenant.
func (f *family) itemPattern() string { return cmp.Or(f.pattern, f.name+"/{key}") }

// listPath returns the path of the list after the tenant.
func (f *family) listPath() string { return cmp.Or(f.list, f.name) }

// allOf returns the changes of a family whose events carry all fields.
func allOf(fields []field) func(old, now record) []member {
	return func(_, now record) []member { return now.members(fields) }
}

func costChange(old, now record) []member {
	if now.deleted {
		return nil
	}
	return []member{
		{"changedFields", encode([]string{"credit_cost"})},
		{"newValue", now.fields["creditCost"]},
		{"oldValue", old.fields["creditCost"]},
	}
}

func entityChange(_, now record) []member {
	return []member{{"entityName", decodeObject(now.fields["entity"])["entityName"]}}
}

// members returns the fields of a record in order, or nil for a deleted record.
func (r record) members(fields []field) []member {
	if r.deleted {
		return nil
	}
	all := make([]member, len(fields))
	for i, f := range fields {
		all[i] = member{f.name, r.fields[f.name]}
		if len(all[i].value) == 0 {
			all[i].value = json.RawMessage(f.initial)
		}
	}
	return all
}

// document returns the JSON of an item.
func (f *family) document(key string, r record) json.RawMessage {
	if f.object != "" {
		object := decodeObject(r.fields[f.object])
		object[f.id], object["version"] = encode(key), encode(r.version)
		return encode(object)
	}
	version := member{cmp.Or(f.version, "version"), encode(r.version)}
	return encodeItem(f.keyMembers(f.id, key), append(r.members(f.fields), version))
}

// eventData returns the data of the event about a change.
func (f *family) eventData(key string, old, now record) json.RawMessage {
	id := f.keyMembers(cmp.Or(f.eventID, f.id), key)
	if f.changes == nil {
		return encodeItem(id, nil)
	}
	return encodeItem(id, f.changes(old, now))
}

// keyMembers returns the members that have the key.
func (f *family) keyMembers(id, key string) []member {
	if f.keyParts == nil && id == "" {
		return nil
	}
	if f.keyParts == nil {
		return []member{{id, encode(key)}}
	}
	all := make([]member, len(f.keyParts))
	for i, part := range strings.SplitN(key, "/", len(f.keyParts)) {
		all[i] = member{f.keyParts[i], encode(part)}
	}
	return all
}

// encodeItem returns an object with the members that have a value, in this order.
func encodeItem(key, members []member) json.RawMessage {
	text := []byte{'{'}
	for _, m := range append(key, members...) {
		if len(m.value) > 0 {
			text = fmt.Appendf(text, "%q:%s,", m.name, m.value)
		}
	}
	text = append(bytes.TrimSuffix(text, []byte(",")), '}')
	return encode(json.RawMessage(text)) // without the white space of a PUT
}

// decodeObject decodes one level of a valid object. Empty text is an empty object.
func decodeObject(text json.RawMessage) map[string]json.RawMessage {
	object := make(map[string]json.RawMessage)
	if len(text) > 0 {
		_ = json.Unmarshal(text, &object)
	}
	return object
}

// edit checks the body of a PUT and returns the fields that it sets. The body may repeat the key,
// and may contain a version, which is ignored.
func (f *family) edit(key string,
	body map[string]json.RawMessage) (map[string]json.RawMessage, error) {
	for _, m := range f.keyMembers(f.id, key) {
		if given, ok := body[m.name]; ok && !bytes.Equal(given, m.value) {
			var text string
			if json.Unmarshal(given, &text) != nil || !bytes.Equal(encode(text), m.value) {
				return nil, fmt.Errorf("%s: differs from the path", m.name)
			}
		}
		delete(body, m.name)
	}
	delete(body, cmp.Or(f.version, "version"))
	if f.object != "" {
		return map[string]json.RawMessage{f.object: encode(body)}, nil
	}
	for name, text := range body {
		i := slices.IndexFunc(f.fields, func(f field) bool { return f.name == name })
		if i < 0 {
			return nil, fmt.Errorf("%s: unknown field", name)
		}
		if err := f.fields[i].check(text); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	if len(body) == 0 {
		return nil, errors.New("nothing to change")
	}
	return body, nil
}

// missing returns the first required field without a value, or "".
func (f *family) missing(fields map[string]json.RawMessage) string {
	for _, field := range f.fields {
		if field.required && fields[field.name] == nil {
			return field.name
		}
	}
	return ""
}

// isAmount accepts a number of at most 64 characters that is not negative.
func isAmount(text json.RawMessage) error {
	_, err := strconv.ParseFloat(string(text), 64)
	if err != nil || text[0] < '0' || text[0] > '9' || len(text) > 64 {
		return errors.New("must be a number that is not negative")
	}
	return nil
}

func isPercentage(text json.RawMessage) error {
	if n, err := strconv.ParseFloat(string(text), 64); err != nil || n < 0 || n > 100 {
		return errors.New("must be a number from 0 to 100")
	}
	return nil
}

func isBool(text json.RawMessage) error {
	if s := string(text); s != "true" && s != "false" {
		return errors.New("must be true or false")
	}
	return nil
}

func isAnything(json.RawMessage) error { return nil }

func isText(text json.RawMessage) error {
	var s *string
	if json.Unmarshal(text, &s) != nil || s == nil || *s == "" {
		return errors.New("must be a string that is not empty")
	}
	return nil
}

func isTexts(text json.RawMessage) error {
	var list []*string
	if json.Unmarshal(text, &list) != nil || list == nil {
		return errors.New("must be an array of strings")
	}
	for _, s := range list {
		if s == nil {
			return errors.New("must be an array of strings")
		}
	}
	return nil
}

// encode does not escape HTML, and keeps the text of numbers. Values of this package always encode.
func encode(v any) json.RawMessage {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		panic(err)
	}
	return bytes.TrimSpace(b.Bytes())
}
