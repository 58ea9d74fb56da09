package kinds

import (
	"errors"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/typed"
)

// overridesKey is the key of the overrides in a configuration.
const overridesKey = "kinds.overrides"

// Overrides change kinds of a preset or a file, by name.
type Overrides map[string]Override

// Override has any keys of a kind, which [strictyaml.Merge] lays over it, and the key enabled.
type Override struct{ patch strictyaml.Patch }

var (
	_ strictyaml.NodeDecoder = (*Override)(nil)
	_ yaml.Marshaler         = Override{}
)

// Shape returns the struct whose tags describe the keys of a kind.
func Shape() reflect.Type { return reflect.TypeFor[kindSpec]() }

// Equal reports whether both make the same changes.
func (all Overrides) Equal(other Overrides) bool {
	return maps.EqualFunc(all, other, func(a, b Override) bool { return a.patch.Equal(b.patch) })
}

// enables reports whether a kind has an override that does not turn it off.
func (all Overrides) enables(kind string) bool {
	patch := all[kind].patch.Node
	return patch != nil && strictyaml.Member(patch, "enabled").Value != "false"
}

// Disables reports whether a kind has an override that turns it off.
func (all Overrides) Disables(kind string) bool {
	return all[kind].patch.Node != nil && !all.enables(kind)
}

// DecodeNode implements [strictyaml.NodeDecoder].
func (o *Override) DecodeNode(r *strictyaml.Report, n *yaml.Node, key string) {
	o.patch = r.Patch(n, key)
	resolveHeaders(o.patch.Node, o.patch.Source)
	enabled := strictyaml.Member(o.patch.Node, "enabled")
	if on, err := typed.Bool(enabled.Value); err == nil {
		enabled.Value, enabled.Tag, enabled.Style = strconv.FormatBool(on), "!!bool", 0
	} else if !enabled.IsZero() {
		r.Add(key+".enabled", "is not true or false")
	}
}

// MarshalYAML implements [yaml.Marshaler]. It masks the values of headers.
func (o Override) MarshalYAML() (any, error) {
	n := strictyaml.Clone(o.patch.Node)
	maskHeaders(n)
	return n, nil
}

// overlay is a kinds file while overrides change it.
type overlay struct {
	strictyaml.Document
	kinds *yaml.Node
	keys  map[*yaml.Node]string // of each kind in messages
	slips []string              // of the file, without those of the overrides
	// overridden has the names of the kinds that a user changes. Presets have overrides too.
	overridden map[string]bool
}

func newOverlay(file string, data []byte, layers []Overrides, isOptIn bool) *overlay {
	o := &overlay{Document: strictyaml.Parse(file, data), keys: map[*yaml.Node]string{}}
	o.slips = o.Slips()
	o.overridden = make(map[string]bool)
	if o.kinds = strictyaml.Member(o.Root, "kinds"); o.kinds.Kind != yaml.SequenceNode {
		return o // the decoder reports it
	}
	for i, kind := range o.kinds.Content {
		o.keys[kind] = strictyaml.Index("kinds", i)
	}
	for i, layer := range layers {
		describes := isOptIn && i == len(layers)-1
		if describes {
			o.dropSources(layer)
		}
		for _, name := range slices.Sorted(maps.Keys(layer)) {
			if patch := layer[name].patch; patch.Node != nil {
				o.apply(name, o.Adopt(patch))
				o.overridden[name] = o.overridden[name] || !isBuiltIn(patch.Source)
			}
		}
		if describes {
			o.dropUndescribed(layer)
		}
	}
	return o
}

// dropUndescribed removes the kinds that have no source. It reports those that a layer names.
func (o *overlay) dropUndescribed(layer Overrides) {
	var described []*yaml.Node
	for _, kind := range o.kinds.Content {
		has := func(path ...string) bool { return !strictyaml.Member(kind, path...).IsZero() }
		switch name := nameOf(kind); {
		case has("postgres", "query"), has("items"), has("origin"):
			described = append(described, kind)
		case layer.enables(name):
			o.Reject(o.Adopt(layer[name].patch), overridesKey+"."+name,
				"has no postgres.query and no items; check the spelling and indentation, or remove the kind")
		}
	}
	o.kinds.Content = described
}

// dropSources removes the topics and routes of all kinds. A kind that gets its own from a layer
// keeps the expressions for them.
func (o *overlay) dropSources(layer Overrides) {
	for _, kind := range o.kinds.Content {
		strictyaml.Remove(kind, "topics")
		strictyaml.Remove(kind, "origin")
		patch := layer[nameOf(kind)].patch.Node
		if len(strictyaml.Member(patch, "topics").Content) == 0 {
			strictyaml.Remove(kind, "event")
		}
		if len(strictyaml.Member(patch, "origin").Content) == 0 {
			strictyaml.Remove(kind, "document", "key")
		}
	}
}

func (o *overlay) apply(name string, patch *yaml.Node) {
	key := overridesKey + "." + name
	if n := strictyaml.Member(patch, "name"); !n.IsZero() && n.Value != name {
		o.Reject(n, key+".name", "cannot rename a kind; remove it")
		return
	}
	disabled := strictyaml.Member(patch, "enabled").Value == "false"
	strictyaml.Remove(patch, "enabled")
	members, names := *patch, namesOf(o.kinds)
	i := slices.Index(names, name)
	if i < 0 && disabled && slices.Contains(Inputs(), name) {
		return // it lets a reload take the kind from a kinds file
	}
	if i < 0 {
		hasPath := !strictyaml.Member(patch, "origin", "one").IsZero() ||
			!strictyaml.Member(patch, "origin", "list").IsZero() ||
			!strictyaml.Member(patch, "postgres", "query").IsZero()
		isMisspelled := slices.ContainsFunc(names, func(n string) bool { return stem(n) == stem(name) })
		hasItems := !strictyaml.Member(patch, "items").IsZero()
		hasClass := !strictyaml.Member(patch, "class").IsZero()
		isNew := (hasClass && (hasPath || hasItems)) || (hasItems && !isMisspelled)
		if !isNew {
			o.Reject(patch, key, "is not a kind; the kinds are %s, and a new one needs class and "+
				"origin.one, origin.list, postgres.query, or items", strings.Join(names, ", "))
			return
		}
		patch.Content = []*yaml.Node{textNode("name"), textNode(name)}
		i, o.kinds.Content = len(names), append(o.kinds.Content, patch)
	}
	kind := o.kinds.Content[i]
	if disabled {
		o.kinds.Content = slices.Delete(o.kinds.Content, i, i+1)
		o.keepAliases(kind)
		return
	}
	before := strictyaml.Clone(kind)
	if strictyaml.Member(&members, "class").Value == cache.OnDemand.String() {
		for _, kept := range keysOfKept() {
			strictyaml.Remove(kind, strings.Split(kept, ".")...)
		}
	}
	mergeItems(kind, &members)
	strictyaml.Merge(kind, &members, Shape())
	o.keepAliases(before)
	o.keys[kind] = key
}

// keepAliases passes on the aliases that a former kind defined for all kinds of its topics. Without
// them, the other kinds would miss events.
func (o *overlay) keepAliases(former *yaml.Node) {
	hasAliases := func(topic *yaml.Node) bool { return !strictyaml.Member(topic, "aliases").IsZero() }
	for _, old := range strictyaml.Member(former, "topics").Content {
		var heirs []*yaml.Node
		for _, kind := range o.kinds.Content {
			topics := strictyaml.Member(kind, "topics")
			if i := slices.Index(namesOf(topics), nameOf(old)); i >= 0 {
				heirs = append(heirs, topics.Content[i])
			}
		}
		if len(heirs) > 0 && hasAliases(old) && !slices.ContainsFunc(heirs, hasAliases) {
			heirs[0].Content = old.Content
		}
	}
}

// err returns the problems. Those of a changed kind have the key of its override.
func (o *overlay) err() error {
	problems, ok := errors.AsType[*strictyaml.ProblemsError](o.Err())
	if !ok {
		return nil
	}
	for n, p := range problems.All {
		for i, kind := range o.kinds.Content {
			if rest, ok := strings.CutPrefix(p.Key, strictyaml.Index("kinds", i)); ok {
				problems.All[n].Key = o.keys[kind] + rest
				problems.All[n].Text += o.inheritedAt(kind, strings.TrimPrefix(rest, "."), p.Place)
			}
		}
	}
	return problems
}

// stem removes the signs by which misspellings of a kind, such as plans or creditConfig, differ.
func stem(name string) string { return strings.TrimRight(letters(name), "es") }

func nameOf(n *yaml.Node) string { return strictyaml.Member(n, "name").Value }

func namesOf(list *yaml.Node) (names []string) {
	for _, n := range list.Content {
		names = append(names, nameOf(n))
	}
	return names
}

func textNode(text string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text}
}
