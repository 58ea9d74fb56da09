package strictyaml

import (
	"encoding"
	"io"
	"iter"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"
)

// Encode writes the struct behind the pointer as YAML that [Decode] reads, in the order of the
// fields. A type with a MarshalText or MarshalYAML method decides its text, which masks secrets.
//
// With comments, the doc tag of each key stands above it. A scalar with the tag default:"varies" is
// then a comment too, so that the text does not pin a default that depends on other keys.
func Encode(w io.Writer, pointer any, comments bool) error {
	var b strings.Builder
	enc := yaml.NewEncoder(&b)
	enc.SetIndent(2)
	if err := enc.Encode(encode(reflect.ValueOf(pointer).Elem(), comments)); err != nil {
		return err
	}
	if err := enc.Close(); err != nil {
		return err
	}
	text := b.String()
	if comments {
		text = strings.ReplaceAll(text, commentedOut, "# ")
	}
	_, err := io.WriteString(w, text)
	return err
}

// commentedOut begins a key until the text is ready. The encoder cannot write a section that has
// only comments.
const commentedOut = "COMMENTED_OUT_"

func encode(v reflect.Value, comments bool) *yaml.Node {
	n := &yaml.Node{Kind: yaml.MappingNode}
	shape := shapeOf(v)
	if _, ok := reflect.TypeAssert[yaml.Marshaler](v); ok {
		shape = scalar
	}
	switch shape {
	case section:
		for _, f := range fieldsOf(v) {
			if f.value.Kind() == reflect.Pointer && f.value.IsNil() {
				continue
			}
			key := &yaml.Node{Kind: yaml.ScalarNode, Value: f.name}
			if comments {
				key.HeadComment = f.tag.Get("doc")
			}
			if comments && f.tag.Get("default") == "varies" {
				key.Value = commentedOut + f.name
			}
			n.Content = append(n.Content, key, encode(reflect.Indirect(f.value), comments))
		}
	case table:
		if v.Len() == 0 {
			n.Style = yaml.FlowStyle
		}
		byName := func(a, b reflect.Value) int { return strings.Compare(a.String(), b.String()) }
		for _, name := range slices.SortedFunc(slices.Values(v.MapKeys()), byName) {
			key, item := &yaml.Node{}, reflect.New(v.Type().Elem()).Elem()
			key.SetString(name.String())
			item.Set(v.MapIndex(name))
			n.Content = append(n.Content, key, encode(item, false))
		}
	default:
		value := v.Interface()
		if d, ok := value.(time.Duration); ok {
			value = shortDuration(d)
		}
		if err := n.Encode(value); err != nil {
			panic(err) // text, numbers, and lists of them always encode
		}
		if shape == list {
			n.Style = yaml.FlowStyle
		}
	}
	return n
}

// shortDuration writes 15m0s as 15m.
func shortDuration(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = s[:len(s)-2]
	}
	if strings.HasSuffix(s, "h0m") {
		s = s[:len(s)-2]
	}
	return s
}

// shape is the form of a value in YAML.
type shape int

const (
	scalar  shape = iota
	section       // a mapping with the keys of a struct
	list
	table // a mapping with free keys
)

// shapeOf returns the shape of an addressable value. A pointer, whose nil stands for a missing key,
// has the shape of its element.
func shapeOf(v reflect.Value) shape {
	if v.Kind() == reflect.Pointer {
		return shapeOf(reflect.New(v.Type().Elem()).Elem())
	}
	if _, ok := reflect.TypeAssert[encoding.TextUnmarshaler](v.Addr()); ok {
		return scalar
	}
	switch v.Kind() {
	case reflect.Struct:
		return section
	case reflect.Slice:
		return list
	case reflect.Map:
		return table
	}
	return scalar
}

type field struct {
	name  string
	tag   reflect.StructTag
	value reflect.Value
}

func fieldsOf(v reflect.Value) []field {
	var all []field
	for i := range v.NumField() {
		tag := v.Type().Field(i).Tag
		if name := tag.Get("yaml"); name != "" {
			all = append(all, field{name, tag, v.Field(i)})
		}
	}
	return all
}

func indexOf(fields []field, name string) int {
	return slices.IndexFunc(fields, func(f field) bool { return f.name == name })
}

// Key is a key with a value of its own, in contrast to a section.
type Key struct {
	// Path is the full key, such as "listen.rpc".
	Path string
	// Tag has the field's doc, oneof, min, and max.
	Tag reflect.StructTag
	// Value is the field. It can be set.
	Value reflect.Value
}

// Keys yields the keys of the struct behind the pointer, in the order of the fields.
func Keys(pointer any) iter.Seq[Key] {
	return func(yield func(Key) bool) { walkKeys(reflect.ValueOf(pointer).Elem(), "", yield) }
}

func walkKeys(v reflect.Value, key string, yield func(Key) bool) bool {
	for _, f := range fieldsOf(v) {
		path := join(key, f.name)
		if shapeOf(f.value) == section {
			if !walkKeys(f.value, path, yield) {
				return false
			}
		} else if !yield(Key{path, f.tag, f.value}) {
			return false
		}
	}
	return true
}

// Override sets a key to the text of an environment variable, which becomes the place of the key.
// Commas separate the elements of a list, which may have brackets. A table is written in YAML:
// {a: {b: 1}}. Other values are written as in a file, without quotes.
func (r *Report) Override(key Key, variable, text string) {
	sub := newReport(variable)
	switch shape := shapeOf(key.Value); {
	case shape == table || shape == list && inBrackets.MatchString(text):
		if n := sub.parse([]byte(text)); n != nil {
			sub.walk(n, key.Value, key.Path, key.Tag)
		}
	case shape == list && key.Value.Type() != reflect.TypeFor[Texts]():
		sub.walk(commaList(text), key.Value, key.Path, key.Tag)
	default:
		sub.walk(plainText(text), key.Value, key.Path, key.Tag)
	}
	r.places[key.Path] = place{name: variable}
	if cause := slipIn(text, true); cause != "" && len(sub.problems) > 0 {
		r.add(place{name: variable}, key.Path, "has "+cause)
	}
	for _, m := range sub.problems {
		r.add(place{name: variable}, m.Key, m.Text)
	}
}

// inBrackets matches a list in YAML, but not the address [::1]:7070.
var inBrackets = regexp.MustCompile(`(?s)^\s*\[.*]\s*$`)

func plainText(s string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: s}
}

func commaList(text string) *yaml.Node {
	n := &yaml.Node{Kind: yaml.SequenceNode}
	for part := range strings.SplitSeq(text, ",") {
		if part = strings.TrimSpace(part); part != "" {
			n.Content = append(n.Content, plainText(part))
		}
	}
	return n
}
