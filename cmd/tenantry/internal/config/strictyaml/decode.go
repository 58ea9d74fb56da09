package strictyaml

import (
	"cmp"
	"encoding"
	"errors"
	"fmt"
	"io"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/tenantry/tenantry/cache/usertext"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/typed"
)

// maxBytes bounds a file. It is a thousand times the size of real ones.
const maxBytes = 1 << 20

// NodeDecoder is implemented by types that decode themselves. They add problems to the report.
type NodeDecoder interface {
	DecodeNode(r *Report, n *yaml.Node, key string)
}

// Decode reads data into the struct behind the pointer. The report has the place of each key. An
// empty file sets nothing.
func Decode(file string, data []byte, pointer any) *Report {
	return Parse(file, data).Decode(pointer)
}

func (r *Report) parse(data []byte) *yaml.Node {
	if len(data) > maxBytes {
		r.add(place{name: r.source}, "", fmt.Sprintf("has %d bytes; the maximum is %d", len(data),
			maxBytes))
		return nil
	}
	text := string(usertext.UTF8(data))
	text = strings.ReplaceAll(text, "\r\n", "\n") // or the parser loses comments
	docs, err := documents(text)
	if err != nil {
		r.syntax(text, err)
		return nil
	}
	r.text = text
	r.unfoldings[r.source] = &unfolding{text: text}
	if len(docs) == 0 {
		return nil
	}
	if len(docs) > 1 {
		r.node(docs[1], "", "is a second document; write only one")
	}
	return docs[0].Content[0]
}

// documents returns the first two documents that are not empty.
func documents(text string) (all []*yaml.Node, _ error) {
	dec := yaml.NewDecoder(strings.NewReader(text))
	for len(all) < 2 {
		doc := new(yaml.Node)
		if err := dec.Decode(doc); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, err
		}
		if len(doc.Content) > 0 && !isBlank(doc.Content[0]) {
			all = append(all, doc)
		}
	}
	return all, nil
}

// yamlLine matches the errors of the YAML parser.
var yamlLine = regexp.MustCompile(`^yaml: (?:line (\d+): )?(?s:(.*))$`)

// syntax reports an error of the parser, or the slips that may have caused it. A slip in another
// line may be innocent, so the parser's message stays with the first one.
func (r *Report) syntax(text string, err error) {
	p, message := place{name: r.source}, err.Error()
	if m := yamlLine.FindStringSubmatch(message); m != nil {
		p.line, _ = strconv.Atoi(m[1])
		message = m[2]
	}
	for _, s := range findSlips(text) {
		isFirst := len(r.problems) == 0
		// An earlier slip may have ended a block of text, whose commas are right.
		if s.inBlock || (s.cause == trailingComma && !isFirst) {
			continue
		}
		problem := "has " + s.cause
		if isFirst && s.line != p.line {
			problem += " (" + err.Error() + ")"
		}
		r.add(place{name: r.source, line: s.line}, "", problem)
	}
	if len(r.problems) == 0 {
		r.add(p, "", "not YAML: "+message)
	}
}

// walk decodes a node into v. The tag belongs to the field of v.
func (r *Report) walk(n *yaml.Node, v reflect.Value, key string, tag reflect.StructTag) {
	if key != "" {
		r.places[key] = r.placeOf(n)
	}
	if !r.checkPlain(n, key) {
		return
	}
	if v.Kind() == reflect.Pointer {
		made := reflect.New(v.Type().Elem())
		v.Set(made)
		v = made.Elem()
	}
	if d, ok := reflect.TypeAssert[NodeDecoder](v.Addr()); ok {
		d.DecodeNode(r, n, key)
		return
	}
	switch shapeOf(v) {
	case section:
		r.section(n, v, key)
	case list:
		r.list(n, v, key, tag)
	case table:
		r.table(n, v, key, tag)
	default:
		r.scalar(n, v, key, tag)
	}
}

// checkPlain rejects aliases, anchors, and tags, which hide the actual value.
func (r *Report) checkPlain(n *yaml.Node, key string) bool {
	switch {
	case n.Kind == yaml.AliasNode:
		r.node(n, key, "is an alias (*%s); write the value instead", n.Value)
	case n.Anchor != "":
		r.node(n, key, "has an anchor (&%s); repeat the value instead", n.Anchor)
	case n.Style&yaml.TaggedStyle != 0:
		r.node(n, key, "has a tag (%s); remove it", n.Tag)
	default:
		return true
	}
	return false
}

func (r *Report) section(n *yaml.Node, v reflect.Value, key string) {
	if isNull(n) {
		return // all keys of the section are commented out
	}
	fields := fieldsOf(v)
	for name, value := range r.Members(n, key) {
		path := join(key, name)
		i := indexOf(fields, name)
		if i < 0 {
			r.add(r.at(path), path, unknown(fields))
			continue
		}
		r.walk(value, fields[i].value, path, fields[i].tag)
	}
}

func (r *Report) list(n *yaml.Node, v reflect.Value, key string, tag reflect.StructTag) {
	if n.Kind != yaml.SequenceNode {
		r.node(n, key, "%s; write a list such as [a, b]", describe(n))
		return
	}
	v.SetZero() // an empty list is nil, so that equal configurations compare equal
	made := reflect.MakeSlice(v.Type(), len(n.Content), len(n.Content))
	for i, item := range n.Content {
		r.walk(item, made.Index(i), Index(key, i), tag)
	}
	if made.Len() > 0 {
		v.Set(made)
	}
}

func (r *Report) table(n *yaml.Node, v reflect.Value, key string, tag reflect.StructTag) {
	made := reflect.MakeMap(v.Type())
	for name, value := range r.Members(n, key) {
		item := reflect.New(v.Type().Elem()).Elem()
		r.walk(value, item, join(key, name), tag)
		made.SetMapIndex(reflect.ValueOf(name), item)
	}
	v.SetZero()
	if made.Len() > 0 {
		v.Set(made)
	}
}

// Members yields the keys and values of a mapping in the order of the file, and records their
// places. It reports duplicate keys, and nodes that are not mappings.
func (r *Report) Members(n *yaml.Node, key string) func(yield func(string, *yaml.Node) bool) {
	return func(yield func(string, *yaml.Node) bool) {
		if n.Kind != yaml.MappingNode {
			r.node(n, key, "%s; write keys such as {key: value}", describe(n))
			return
		}
		seen := map[string]int{}
		for i := 0; i+1 < len(n.Content); i += 2 {
			name, ok := r.name(n.Content[i], key, seen)
			if !ok {
				continue
			}
			if !yield(name, n.Content[i+1]) {
				return
			}
		}
	}
}

// name returns the text of a key. It reports a duplicate.
func (r *Report) name(n *yaml.Node, parent string, seen map[string]int) (string, bool) {
	path := join(parent, n.Value)
	switch {
	case n.Kind != yaml.ScalarNode || n.Tag == "!!merge":
		r.node(n, parent, "has a key that is not plain text; write plain keys")
		return "", false
	case !r.checkPlain(n, path):
		return "", false
	case seen[n.Value] != 0:
		r.node(n, path, "is a duplicate of line %d", seen[n.Value])
		return "", false
	}
	seen[n.Value] = n.Line
	r.places[path] = r.placeOf(n)
	return n.Value, true
}

func join(key, name string) string {
	if key == "" {
		return name
	}
	return key + "." + name
}

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Tag == "!!null" }

// describe does not quote the node, which may be a secret.
func describe(n *yaml.Node) string {
	switch {
	case n.Kind == yaml.MappingNode:
		return "is a mapping"
	case n.Kind == yaml.SequenceNode:
		return "is a list"
	case isNull(n):
		return "has no value"
	}
	return "is text"
}

func unknown(fields []field) string {
	names := make([]string, len(fields))
	for i, f := range fields {
		names[i] = f.name
	}
	return "unknown key; the keys here are " + strings.Join(names, ", ")
}

// Text returns the non-empty text of a scalar. Implementations of [NodeDecoder] call it.
func (r *Report) Text(n *yaml.Node, key string) string {
	switch {
	case !r.checkPlain(n, key):
	case n.Kind == yaml.ScalarNode && n.Value == "" && !isNull(n):
		r.node(n, key, "is empty; write a text")
	case n.Kind != yaml.ScalarNode || isNull(n):
		r.node(n, key, "%s; write a text", describe(n))
	default:
		return n.Value
	}
	return ""
}

func (r *Report) scalar(n *yaml.Node, v reflect.Value, key string, tag reflect.StructTag) {
	switch {
	case n.Kind != yaml.ScalarNode:
		r.node(n, key, "%s; write %s", describe(n), expectedText(v))
	case isNull(n):
		r.node(n, key, `has no value; write one ("" for an empty text) or remove the key`)
	default:
		if problem := setText(v, n.Value, tag); problem != "" {
			r.node(n, key, "%s", problem)
		}
	}
}

// setText sets a scalar, or returns the problem with its text.
func setText(v reflect.Value, text string, tag reflect.StructTag) string {
	made := reflect.New(v.Type()).Elem()
	if problem := parseInto(made, text); problem != "" {
		return problem
	}
	if tag.Get("oneof") != "" {
		made.SetString(typed.Word(text))
	}
	if problem := checkBounds(made, text, tag); problem != "" {
		return problem
	}
	v.Set(made)
	return ""
}

func parseInto(v reflect.Value, text string) string {
	if u, ok := reflect.TypeAssert[encoding.TextUnmarshaler](v.Addr()); ok {
		if err := u.UnmarshalText([]byte(text)); err != nil {
			return err.Error() // the type decides whether to quote the text, which may be a secret
		}
	} else if !parseBasic(v, text) {
		return quote(text) + " is not " + expectedText(v)
	}
	return ""
}

func parseBasic(v reflect.Value, text string) (ok bool) {
	switch {
	case v.Type() == reflect.TypeFor[time.Duration]():
		d, err := typed.Duration(text)
		v.SetInt(int64(d))
		return err == nil
	case v.Kind() == reflect.String:
		v.SetString(text)
		return true
	case v.Kind() == reflect.Bool:
		b, err := typed.Bool(text)
		v.SetBool(b)
		return err == nil
	case v.CanInt():
		i, err := typed.Int(text)
		v.SetInt(i)
		return err == nil && !v.OverflowInt(i)
	case v.CanFloat():
		f, err := strconv.ParseFloat(typed.Word(text), 64)
		v.SetFloat(f)
		return err == nil && !math.IsInf(f, 0) && !math.IsNaN(f)
	}
	panic("strictyaml: unsupported type " + v.Type().String())
}

// expectedText describes the values of v's type.
func expectedText(v reflect.Value) string {
	switch {
	case v.Type() == reflect.TypeFor[time.Duration]():
		return "a duration such as 200ms, 4s or 15m"
	case v.Kind() == reflect.Bool:
		return "true or false"
	case v.Kind() == reflect.String:
		return "a text"
	case v.CanFloat():
		return "a number such as 1.25"
	}
	return "a whole number"
}

// checkBounds returns the problem if the tag does not allow the value.
func checkBounds(v reflect.Value, text string, tag reflect.StructTag) string {
	if words := strings.Split(tag.Get("oneof"), "|"); len(words) > 1 &&
		!slices.Contains(words, v.String()) {
		return quote(text) + " is not one of " + strings.Join(words, ", ")
	}
	if low := tag.Get("min"); low != "" && compare(v, low) < 0 {
		return quote(text) + " is too small; the minimum is " + low
	}
	if high := tag.Get("max"); high != "" && compare(v, high) > 0 {
		return quote(text) + " is too large; the maximum is " + high
	}
	return ""
}

func compare(v reflect.Value, bound string) int {
	limit := reflect.New(v.Type()).Elem()
	if problem := parseInto(limit, bound); problem != "" {
		panic("strictyaml: invalid bound: " + problem)
	}
	if v.CanFloat() {
		return cmp.Compare(v.Float(), limit.Float())
	}
	return cmp.Compare(v.Int(), limit.Int())
}
