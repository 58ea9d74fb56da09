package kinds

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
)

// itemsTTL is the default time for which a client keeps its copy of an item.
const itemsTTL = time.Hour

// itemsSpec has documents by key. It is nil for a kind with an origin.
type itemsSpec map[string]map[string]any

var _ strictyaml.NodeDecoder = (*itemsSpec)(nil)

// DecodeNode implements [strictyaml.NodeDecoder].
func (s *itemsSpec) DecodeNode(r *strictyaml.Report, n *yaml.Node, at string) {
	*s = make(itemsSpec)
	for key, node := range r.Members(n, at) {
		doc, ok := r.JSON(node, at+"."+key).(map[string]any)
		if ok {
			(*s)[key] = doc
		} else if !r.HasProblem(at + "." + key) {
			r.Add(at+"."+key, "is not a document; write its fields, such as {permissions: [docs.read]}")
		}
	}
}

// keysOfOrigin returns the keys that a kind with items does not have.
func keysOfOrigin() []string {
	return []string{
		"postgres", "origin", "absent", "topics", "event", "document.key", "document.version",
		"negative_ttl", "max_stale", "confirm_after", "bulk",
	}
}

// mergeItems moves the items of an override into a kind. An item is replaced whole, because null
// and "" are values in a document.
func mergeItems(kind, patch *yaml.Node) {
	items := strictyaml.Member(patch, "items")
	if items.Kind != yaml.MappingNode {
		return
	}
	for _, key := range keysOfOrigin() {
		strictyaml.Remove(kind, strings.Split(key, ".")...)
	}
	if strictyaml.Member(kind, "items").Kind != yaml.MappingNode {
		strictyaml.Remove(kind, "items")
		kind.Content = append(kind.Content, textNode("items"), &yaml.Node{Kind: yaml.MappingNode})
	}
	all := strictyaml.Member(kind, "items")
	named := make(map[string]bool)
	var added []*yaml.Node
	for pair := range slices.Chunk(items.Content, 2) {
		named[pair[0].Value] = true
		if isRemoval := pair[1].Kind == yaml.ScalarNode && !hasText(pair[1]); !isRemoval {
			added = append(added, pair...)
		}
	}
	strictyaml.RemoveAll(all, named)
	all.Content = append(all.Content, added...)
	items.Content = nil
}

func (p *parser) checkItems(at string, spec *kindSpec) {
	for _, key := range keysOfOrigin() {
		if p.r.Given(at + "." + key) {
			p.r.Add(at+".items", "cannot stand beside %s at %s, because a kind with items has no query, "+
				"routes, or events; remove one of them", key, p.r.Place(at+"."+key))
		}
	}
	if spec.Class == cache.OnDemand.String() {
		p.r.Add(at+".items", "contradicts class on-demand; write class: critical")
	}
	p.checkPerTenant(at, spec)
	spec.Class, spec.TTL = cmp.Or(spec.Class, cache.Critical.String()), cmp.Or(spec.TTL, itemsTTL)
}

// items turns the documents of a kind into values.
func (p *parser) items(at string, k *Kind) *cache.Items {
	all := &cache.Items{Values: make(map[string][]byte), PerTenant: k.spec.PerTenant}
	spelling := k.spec.KeyCase
	if k.spec.PerTenant {
		spelling = p.options.TenantCase
		p.note(at, &k.spec, "items", "each item counts only for the tenant whose name is its key")
	}
	for _, name := range slices.Sorted(maps.Keys(k.spec.Items)) {
		place, key := at+".items."+name, spelling.Fold(name)
		value, err := k.itemValue(key, k.spec.Items[name])
		switch {
		case err != nil:
			p.r.Add(place, "%v", err)
			continue
		case k.spec.Name == "credit-config" && strings.Contains(key, "*"):
			p.r.Add(place, "has a star, but a cost belongs to one operation; list each of them")
		case all.Values[key] != nil:
			p.r.Add(place, "repeats the key %.80q in another spelling; remove one of them", key)
		}
		all.Values[key] = value
		p.checkMembers(at, k, name)
		k.EachWarning("", key, value, func(w Warning) { p.note(at, &k.spec, "items."+name, w.String()) })
	}
	return all
}

func (k *Kind) itemValue(key string, doc map[string]any) ([]byte, error) {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(doc); err != nil {
		return nil, err
	}
	return k.Value("", key, text.Bytes())
}

// checkMembers reports the members of an item that do not have the intended effect.
func (p *parser) checkMembers(at string, k *Kind, key string) {
	doc := k.spec.Items[key]
	for _, name := range slices.Sorted(maps.Keys(doc)) {
		place := "items." + key + "." + name
		switch text, widens := k.Unread(name); {
		case widens:
			p.r.Add(at+"."+place, "%s", text)
		case text != "":
			p.note(at, &k.spec, place, fmt.Sprintf("the field %.80q %s", name, text))
		case name == "permissions":
			if strings.Contains(fmt.Sprint(doc[name]), ",") {
				p.note(at, &k.spec, place, name+" has a comma within quotes; quote each one by itself")
			}
		}
	}
}

// HasItems reports whether the file has the documents of the kind.
func (k *Kind) HasItems() bool { return k.spec.Items != nil }

// keepsItemMember reports whether the values are whole items, and one of them has a member.
func (k *Kind) keepsItemMember(name string) bool {
	for _, doc := range k.spec.Items {
		if doc[name] != nil && len(k.spec.Document.Value.Members) == 0 {
			return true
		}
	}
	return false
}
