package kinds

import (
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
)

// This file explains the expressions that an override inherits from a preset. They stand in no file
// of the user, so an error must show them.

const (
	inherits  = "; the override inherits `%.200s` from the preset"
	toRemove  = inherits + "; to remove it, set " + overridesKey + ".%s.%s to null"
	toReplace = inherits + "; to replace it, set " + overridesKey + ".%s.%s to your own expression"
)

func isBuiltIn(place string) bool { return strings.Contains(place, builtIn) }

// Inherited returns the end of a message about an expression, such as document.valid. It shows the
// expression, and says how to get rid of it. It is "" unless an override inherits the expression.
func (k *Kind) Inherited(key string) string { return k.inherited[key] }

// explain adds [Kind.Inherited] to the error of an expression. The error may be nil.
func (k *Kind) explain(key string, err error) error {
	if err == nil || k.Inherited(key) == "" {
		return err
	}
	return fmt.Errorf("%w%s", err, k.Inherited(key))
}

// inherited returns the results of [Kind.Inherited] by key. A kind needs its keys and the members
// of its value, so an override must replace those.
func (p *parser) inherited(at string, spec *kindSpec) map[string]string {
	if !p.overridden[spec.Name] {
		return nil
	}
	all := make(map[string]string)
	add := func(key, expression, format string) {
		if expression != "" && isBuiltIn(p.r.Place(at+"."+key)) {
			all[key] = fmt.Sprintf(format, expression, spec.Name, key)
		}
	}
	add("event.key", spec.Event.Key, toReplace)
	add("event.sets", spec.Event.Sets, toRemove)
	for _, m := range spec.Event.Value.Members {
		add("event.value."+m.Name, m.Expression, toReplace)
	}
	add("document.key", spec.Document.Key, toReplace)
	add("document.version", spec.Document.Version, toRemove)
	add("document.valid", spec.Document.Valid, toRemove)
	for _, m := range spec.Document.Value.Members {
		add("document.value."+m.Name, m.Expression, toReplace)
	}
	return all
}

// inheritedAt returns the end of a problem with inherited expressions that contradict an override,
// or "" for any other problem.
func (o *overlay) inheritedAt(kind *yaml.Node, key, place string) string {
	path := strings.Split(key, ".")
	n := strictyaml.Member(kind, path...)
	hasExpressions := !n.IsZero() && (path[0] == "event" || path[0] == "document")
	if !hasExpressions || !isBuiltIn(place) {
		return ""
	}
	return fmt.Sprintf(toRemove, oneLine(n), nameOf(kind), key)
}

// oneLine returns an expression, or a mapping with expressions.
func oneLine(n *yaml.Node) string {
	if n.Kind != yaml.MappingNode {
		return n.Value
	}
	var members []string
	for i := 0; i+1 < len(n.Content); i += 2 {
		members = append(members, n.Content[i].Value+": "+oneLine(n.Content[i+1]))
	}
	return "{" + strings.Join(members, ", ") + "}"
}
