package kinds

import (
	"maps"
	"slices"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
)

// topic collects what all kinds of a file define for one topic.
type topic struct {
	key       string // of its first occurrence
	aliases   []string
	aliasesAt string // key of the aliases
}

func (p *parser) topic(at string, i int, spec *kindSpec) {
	t := &spec.Topics[i]
	key := strictyaml.Index(at+".topics", i)
	if !p.r.Given(key + ".name") {
		p.r.Add(key+".name", "is missing; write the name of the topic")
		return
	}
	p.topicName(key+".name", t.Name)
	for j := range i {
		if spec.Topics[j].Name == t.Name {
			p.r.Add(key+".name", "%s is a duplicate; remove it", t.Name)
		}
	}
	known := p.topics[t.Name]
	if known == nil {
		known = &topic{key: key + ".name"}
		p.topics[t.Name] = known
	}
	if p.r.Given(key + ".aliases") {
		p.recordAliases(known, key+".aliases", t.Aliases)
	}
}

func (p *parser) topicName(key, name string) {
	if p.r.HasProblem(key) {
		return
	}
	if wrong := checkName(name); wrong != "" {
		p.r.Add(key, "%s", wrong)
	}
}

// recordAliases records the aliases of a topic. One kind may define them for all.
func (p *parser) recordAliases(t *topic, key string, aliases []string) {
	for j, alias := range aliases {
		at := strictyaml.Index(key, j)
		p.topicName(at, alias)
		if slices.Contains(aliases[:j], alias) {
			p.r.Add(at, "%s is a duplicate; remove it", alias)
		}
	}
	if t.aliasesAt == "" {
		t.aliasesAt, t.aliases = key, slices.Clone(aliases)
		return
	}
	if !slices.Equal(slices.Sorted(slices.Values(t.aliases)), slices.Sorted(slices.Values(aliases))) {
		p.r.Add(key, "differs from the aliases of this topic at %s; write the same, or none here",
			p.r.Place(t.aliasesAt))
	}
}

// checkAliases rejects an alias that names two topics.
func (p *parser) checkAliases() {
	of := map[string]string{} // alias → topic
	for _, name := range slices.Sorted(maps.Keys(p.topics)) {
		t := p.topics[name]
		for j, alias := range t.aliases {
			at := strictyaml.Index(t.aliasesAt, j)
			if other, ok := p.topics[alias]; ok {
				p.r.Add(at, "%s is also a topic, at %s; choose another alias", alias, p.r.Place(other.key))
			}
			if first, ok := of[alias]; ok && first != name {
				p.r.Add(at, "%s is also an alias of the topic %s; choose another", alias, first)
			}
			of[alias] = name
		}
	}
}

func (p *parser) aliases() map[string][]string {
	all := map[string][]string{}
	for name, t := range p.topics {
		all[name] = slices.Sorted(slices.Values(t.aliases))
	}
	return all
}
