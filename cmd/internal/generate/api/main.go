// Command api writes the reference of the protocol below the marker of a page. It reads an image of
// the protos, as "buf build" writes it. "make generate" runs it.
//
// The comments of the protos are the text of the page. A method has the section Service/Method with
// the fields of its messages. Other messages and enums follow in the order of their first use.
// Of a field's comment, the page has only the first paragraph.
package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"

	"buf.build/gen/go/bufbuild/protovalidate/protocolbuffers/go/buf/validate"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

const (
	pkg    = "tenantry.v1."
	marker = "<!-- The protos generate the rest: edit their comments, then run make generate. -->\n"
	// onlyForNodes begins the comment of a field or a value that the page omits.
	onlyForNodes = "Only for nodes"
)

// services are in the order of the page. PeerService and SessionService are missing, because only
// nodes and libraries call them.
var services = []string{"CacheService", "EntitlementService", "DecisionService", "KeyService"}

// operatorServices are behind the commands and the console, so the page has only their methods.
var operatorServices = []string{"ClusterService", "AuditService"}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: buf build --output - | api PAGE")
		os.Exit(2)
	}
	if err := update(os.Args[1], os.Stdin); err != nil {
		fmt.Fprintln(os.Stderr, "api:", err)
		os.Exit(1)
	}
}

func update(page string, image io.Reader) error {
	data, err := io.ReadAll(image)
	if err != nil {
		return err
	}
	reference, err := write(data)
	if err != nil {
		return err
	}
	old, err := os.ReadFile(page)
	if err != nil {
		return err
	}
	head, _, ok := strings.Cut(string(old), marker)
	if !ok {
		return fmt.Errorf("%s has no line %s", page, marker)
	}
	return os.WriteFile(page, []byte(head+marker+reference), 0o600)
}

// reference is the text of the page.
type reference struct {
	strings.Builder
	anchors map[protoreflect.FullName]string // of everything that has or shares a section
	types   []protoreflect.Descriptor        // messages and enums without a method, in order of use
	section string                           // anchor of the current section
}

func write(image []byte) (string, error) {
	var set descriptorpb.FileDescriptorSet
	if err := proto.Unmarshal(image, &set); err != nil {
		return "", err
	}
	files, err := protodesc.NewFiles(&set)
	if err != nil {
		return "", err
	}
	r := &reference{anchors: make(map[protoreflect.FullName]string)}
	var all []protoreflect.ServiceDescriptor
	for _, name := range slices.Concat(services, operatorServices) {
		d, err := files.FindDescriptorByName(protoreflect.FullName(pkg + name))
		if err != nil {
			return "", err
		}
		all = append(all, d.(protoreflect.ServiceDescriptor))
	}
	detailed := all[:len(services)]
	for _, s := range detailed {
		r.collect(s)
	}
	r.contents(detailed)
	for _, s := range detailed {
		r.service(s)
	}
	for _, s := range all[len(services):] {
		r.overview(s)
	}
	r.WriteString("\n## Types\n")
	for _, d := range r.types {
		r.heading("###", typeName(d), d)
		r.members(d)
	}
	return r.String(), nil
}

// collect finds the anchors of a service, and of its methods, messages, and enums.
func (r *reference) collect(s protoreflect.ServiceDescriptor) {
	r.anchors[s.FullName()] = strings.ToLower(string(s.Name()))
	for i := range s.Methods().Len() {
		m := s.Methods().Get(i)
		anchor := strings.ToLower(string(s.Name() + m.Name()))
		r.anchors[m.FullName()], r.anchors[m.Input().FullName()] = anchor, anchor
		r.anchors[m.Output().FullName()] = anchor
		r.collectFields(m.Input())
		r.collectFields(m.Output())
	}
}

func (r *reference) collectFields(m protoreflect.MessageDescriptor) {
	for i := range m.Fields().Len() {
		var d protoreflect.Descriptor
		if f := m.Fields().Get(i); f.Enum() != nil {
			d = f.Enum()
		} else if f.Message() != nil {
			d = f.Message()
		}
		if d == nil || r.anchors[d.FullName()] != "" || !strings.HasPrefix(string(d.FullName()), pkg) {
			continue
		}
		r.anchors[d.FullName()] = strings.ToLower(strings.ReplaceAll(typeName(d), ".", ""))
		r.types = append(r.types, d)
		if m, ok := d.(protoreflect.MessageDescriptor); ok {
			r.collectFields(m)
		}
	}
}

func (r *reference) service(s protoreflect.ServiceDescriptor) {
	r.heading("##", string(s.Name()), s)
	for i := range s.Methods().Len() {
		m := s.Methods().Get(i)
		r.heading("###", string(s.Name()+"/"+m.Name()), m)
		request, response := "Request", "Response"
		if m.IsStreamingClient() {
			request = "Request stream"
		}
		if m.IsStreamingServer() {
			response = "Response stream"
		}
		r.message(request, m.Input())
		r.message(response, m.Output())
	}
}

// overview lists the methods of a service, each with the first sentence of its comment.
func (r *reference) overview(s protoreflect.ServiceDescriptor) {
	r.heading("##", string(s.Name()), s)
	fmt.Fprintf(r, "\n[The proto](../proto/%s) describes the fields.\n\n", s.ParentFile().Path())
	for i := range s.Methods().Len() {
		text := strings.ReplaceAll(comment(s.Methods().Get(i)), "\n", " ")
		sentence, _, _ := strings.Cut(text+" ", ". ")
		r.listItem(sentence + ".")
	}
}

// contents links to the methods.
func (r *reference) contents(all []protoreflect.ServiceDescriptor) {
	r.WriteString("\n## Methods\n\n| service | methods |\n| --- | --- |\n")
	for _, s := range all {
		var methods []string
		for i := range s.Methods().Len() {
			methods = append(methods, r.link(s.Methods().Get(i)))
		}
		fmt.Fprintf(r, "| %s | %s |\n", r.link(s), strings.Join(methods, ", "))
	}
}

func (r *reference) link(d protoreflect.Descriptor) string {
	return fmt.Sprintf("[%s](#%s)", d.Name(), r.anchors[d.FullName()])
}

func (r *reference) heading(level, title string, d protoreflect.Descriptor) {
	r.section = strings.ToLower(regexp.MustCompile(`\W`).ReplaceAllString(title, ""))
	fmt.Fprintf(r, "\n%s %s\n", level, title)
	if text := r.linked(d); text != "" {
		fmt.Fprintf(r, "\n%s\n", text)
	}
}

// message writes the request or the response of a method.
func (r *reference) message(title string, m protoreflect.MessageDescriptor) {
	if m.Fields().Len() > 0 {
		fmt.Fprintf(r, "\n%s:\n", title)
		r.members(m)
	}
}

// member is a field of a message, or a value of an enum.
type member struct{ name, typ, text string }

// members lists the fields of a message, or the values of an enum. Neighbors with the same comment
// share an item, and name a common type once.
func (r *reference) members(d protoreflect.Descriptor) {
	r.WriteString("\n")
	all := slices.DeleteFunc(r.membersOf(d), func(m member) bool {
		return strings.HasPrefix(m.text, onlyForNodes)
	})
	var names []string
	for i, m := range all {
		isLast := i == len(all)-1 || all[i+1].text != m.text
		name := "`" + m.name + "`"
		if m.typ != "" && (isLast || all[i+1].typ != m.typ) {
			name += " (" + m.typ + ")"
		}
		names = append(names, name)
		if isLast {
			r.listItem(strings.TrimSuffix(strings.Join(names, ", ")+": "+m.text, ": "))
			names = nil
		}
	}
}

func (r *reference) membersOf(d protoreflect.Descriptor) []member {
	var all []member
	switch d := d.(type) {
	case protoreflect.EnumDescriptor:
		for i := range d.Values().Len() {
			// The zero value has a comment only if it has a meaning.
			if v := d.Values().Get(i); i > 0 || comment(v) != "" {
				all = append(all, member{name: string(v.Name()), text: r.summary(v)})
			}
		}
	case protoreflect.MessageDescriptor:
		for i := range d.Fields().Len() {
			f := d.Fields().Get(i)
			text := r.summary(f)
			if o := f.ContainingOneof(); o != nil && !o.IsSynthetic() {
				text = strings.TrimSpace(text + " " + r.summary(o))
			}
			all = append(all, member{string(f.Name()), r.fieldType(f), text})
		}
	}
	return all
}

// summary returns the first paragraph of the comment of d.
func (r *reference) summary(d protoreflect.Descriptor) string {
	text, _, _ := strings.Cut(r.linked(d), "\n\n")
	return text
}

// listItem writes an item of a list, in lines of at most 100 characters.
func (r *reference) listItem(text string) {
	line := "-"
	for word := range strings.FieldsSeq(text) {
		if len(line)+1+len(word) > 100 {
			r.WriteString(line + "\n")
			line = " "
		}
		line += " " + word
	}
	r.WriteString(line + "\n")
}

// fieldType returns the type of a field with its bounds.
func (r *reference) fieldType(f protoreflect.FieldDescriptor) string {
	name := f.Kind().String()
	if f.Enum() != nil {
		name = fmt.Sprintf("[%s](#%s)", typeName(f.Enum()), r.anchors[f.Enum().FullName()])
	} else if f.Message() != nil {
		name = fmt.Sprintf("[%s](#%s)", typeName(f.Message()), r.anchors[f.Message().FullName()])
		if r.anchors[f.Message().FullName()] == "" {
			name = string(f.Message().Name()) // Duration, Timestamp
		}
	}
	rules, _ := proto.GetExtension(f.Options(), validate.E_Field).(*validate.FieldRules)
	if f.IsList() {
		name = "list of " + bounded(name, rules.GetRepeated().GetItems())
		if n := rules.GetRepeated().GetMaxItems(); n > 0 {
			name += fmt.Sprintf(", at most %d", n)
		}
	}
	return bounded(name, rules)
}

// patterns are the types of strings that the page explains.
var patterns = map[string]string{
	`^[A-Za-z0-9._-]{1,64}$`:     "[name](#names-and-keys)",
	`^[A-Za-z0-9._-]{0,64}$`:     "beginning of a [name](#names-and-keys)",
	`^[^\x00-\x1f\x7f-\x{9f}]*$`: "[key](#names-and-keys)",
}

// bounded returns the name of a type with the bounds of a single value.
func bounded(name string, rules *validate.FieldRules) string {
	if p := rules.GetString().GetPattern(); p != "" {
		return cmp.Or(patterns[p], "string that matches `"+p+"`")
	}
	if n := rules.GetUint32().GetLte(); n > 0 {
		return fmt.Sprintf("%s, at most %d", name, n)
	}
	return name
}

// typeName returns the name of a message or an enum without its package.
func typeName(d protoreflect.Descriptor) string {
	return strings.TrimPrefix(string(d.FullName()), pkg)
}

func comment(d protoreflect.Descriptor) string {
	text := d.ParentFile().SourceLocations().ByDescriptor(d).LeadingComments
	return strings.TrimSpace(strings.ReplaceAll("\n"+text, "\n ", "\n"))
}

// linked returns the comment of d with links to the services, methods, and messages that it names.
func (r *reference) linked(d protoreflect.Descriptor) string {
	names := regexp.MustCompile(`\b(?:[A-Z][a-z]+){2,}\b`)
	return names.ReplaceAllStringFunc(comment(d), func(name string) string {
		for full, anchor := range r.anchors {
			if string(full.Name()) == name && anchor != r.section {
				return fmt.Sprintf("[%s](#%s)", name, anchor)
			}
		}
		return name
	})
}
