package kinds

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"cel.dev/cel-go/cel"
	"go.yaml.in/yaml/v3"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/strictyaml"
	"github.com/tenantry/tenantry/subscriber"
)

// maxKinds is the maximum number of kinds in a file.
const maxKinds = 256

// Options configures [Parse].
type Options struct {
	// Aliases keeps the aliases of topics. Without it, they are ignored.
	Aliases bool
	// Envelope names the fields of events. Zero: [DefaultEnvelope].
	Envelope Envelope
	// TenantCase is the spelling of tenants in the names of channels.
	TenantCase Case
}

// Parse compiles a kinds file with layers of overrides. The name of the file appears in messages.
// An invalid file returns a [*strictyaml.ProblemsError] with all problems, each with its line and
// key.
func Parse(file string, data []byte, o Options, layers ...Overrides) (*Set, error) {
	var spec fileSpec
	doc := newOverlay(file, data, layers)
	p, err := newParser(file, doc.Decode(&spec))
	if err != nil {
		return nil, err
	}
	set := p.set(spec.Kinds)
	if err := doc.err(); err != nil {
		return nil, err
	}
	set.options, set.file, set.root = o, file, doc.Root
	set.link(p.aliases(), o.Aliases)
	if err := subscriber.CheckTopics(set.topics); err != nil {
		p.r.Add("kinds", "%v", err)
		return nil, p.r.Err()
	}
	for _, k := range set.kinds {
		k.cache.Definition = definition(&k.spec, p.aliases(), &o)
	}
	return set.WithEnvelope(o.Envelope)
}

// parser checks and compiles a kinds file.
type parser struct {
	r                *strictyaml.Report
	file             string
	event, doc, body *compiler
	names            map[string]string // name of a kind → its key in the file
	topics           map[string]*topic
	warnings         []string
}

func newParser(file string, r *strictyaml.Report) (*parser, error) {
	event, eventErr := newCompiler(eventVariable, objectType())
	doc, docErr := newCompiler(documentVariable, objectType())
	body, bodyErr := newCompiler(bodyVariable, cel.DynType, pageVariable, countVariable)
	return &parser{
		r: r, file: file, event: event, doc: doc, body: body, names: map[string]string{},
		topics: map[string]*topic{},
	}, errors.Join(eventErr, docErr, bodyErr)
}

func (p *parser) set(specs []kindSpec) *Set {
	s := &Set{}
	switch {
	case len(specs) == 0 && p.r.Err() == nil:
		p.r.Add("kinds", "is empty; write at least one kind")
	case len(specs) > maxKinds:
		p.r.Add("kinds", "has %d kinds; the maximum is %d", len(specs), maxKinds)
		return s
	}
	for i := range specs {
		s.kinds = append(s.kinds, p.kind(i, &specs[i]))
	}
	p.checkAliases()
	s.warnings = p.warnings
	return s
}

func (p *parser) kind(id int, spec *kindSpec) *Kind {
	at := strictyaml.Index("kinds", id)
	p.check(at, spec)
	p.defaults(at, spec)
	k := &Kind{spec: *spec, cache: cacheKind(id, spec)}
	k.place = func(key string) string { return p.r.Place(at + "." + key) }
	k.event.key = p.expression(at+".event.key", p.event, spec.Event.Key, cel.StringType)
	k.event.sets = p.expression(at+".event.sets", p.event, spec.Event.Sets, cel.BoolType)
	k.event.value = p.value(at+".event.value", p.event, spec.Event.Value)
	k.event.members = spec.Event.members()
	k.document.key = p.expression(at+".document.key", p.doc, spec.Document.Key, cel.StringType)
	k.document.version = p.expression(at+".document.version", p.doc, spec.Document.Version,
		cel.UintType, cel.IntType)
	k.document.valid = p.expression(at+".document.valid", p.doc, spec.Document.Valid, cel.BoolType)
	k.document.value = p.value(at+".document.value", p.doc, spec.Document.Value)
	k.response.document = p.expression(at+".origin.document", p.body, spec.Origin.Document)
	k.response.items = p.expression(at+".origin.items", p.body, spec.Origin.Items)
	k.response.next = p.value(at+".origin.next", p.body, spec.Origin.Next)
	p.warn(at, spec)
	return k
}

func cacheKind(id int, spec *kindSpec) *cache.Kind {
	return &cache.Kind{
		ID: id, Name: spec.Name, Class: classOf(spec.Class),
		TTL: spec.TTL, NegativeTTL: spec.NegativeTTL, MaxStale: spec.MaxStale,
		ConfirmAfter: spec.ConfirmAfter,
		Listed:       spec.Origin.List != "", Snapshot: spec.Origin.Snapshot, Bulk: spec.Bulk,
	}
}

func classOf(name string) cache.Class {
	for _, c := range []cache.Class{cache.Critical, cache.Reference, cache.OnDemand} {
		if c.String() == name {
			return c
		}
	}
	return cache.OnDemand // already reported as a problem
}

// defaults sets the missing times of a kind that is kept.
func (p *parser) defaults(at string, spec *kindSpec) {
	class := classOf(spec.Class)
	if class == cache.OnDemand {
		return
	}
	stale := defaultMaxStaleReference
	if class == cache.Critical {
		stale = defaultMaxStaleCritical
	}
	p.setDefault(at+".negative_ttl", &spec.NegativeTTL, defaultNegativeTTL)
	p.setDefault(at+".max_stale", &spec.MaxStale, stale)
	p.setDefault(at+".confirm_after", &spec.ConfirmAfter, defaultConfirmAfter)
}

func (p *parser) setDefault(key string, d *time.Duration, otherwise time.Duration) {
	if !p.r.Given(key) {
		*d = otherwise
	}
}

func (p *parser) value(key string, c *compiler, spec valueSpec) *value {
	if !spec.given() {
		return nil
	}
	if spec.Single != "" {
		return &value{single: p.expression(key, c, spec.Single)}
	}
	v := &value{}
	for _, m := range spec.Members {
		name, _ := json.Marshal(m.Name)
		from := p.expression(key+"."+m.Name, c, m.Expression)
		v.members = append(v.members, memberExpression{m.Name, string(name) + ":", from})
	}
	return v
}

// expression compiles a text. It returns nil for a missing one.
func (p *parser) expression(key string, c *compiler, text string, want ...*cel.Type) *expression {
	if text == "" {
		if p.r.Given(key) && !p.r.HasProblem(key) {
			p.r.Add(key, "is empty; write an expression over %s, or remove the key", c.variable)
		}
		return nil
	}
	e, err := c.compile(text, want...)
	if err != nil {
		p.r.Add(key, "expression: %v", err)
	}
	return e
}

// Defaults of the optional times.
const (
	defaultNegativeTTL       = 30 * time.Second
	defaultMaxStaleCritical  = 5 * time.Minute
	defaultMaxStaleReference = 24 * time.Hour
	defaultConfirmAfter      = 200 * time.Millisecond
)

// fileSpec is the content of a kinds file.
type fileSpec struct {
	Kinds []kindSpec `yaml:"kinds" doc:"the kinds of data"`
}

type kindSpec struct {
	Name         string        `yaml:"name" doc:"name of the kind: 1 to 64 letters, digits, '.', '_', and '-'"`
	Class        string        `yaml:"class" oneof:"critical|reference|on-demand" doc:"how long entries are kept and how reads fail"`
	KeyCase      Case          `yaml:"key_case" oneof:"exact|lower|upper" doc:"spelling to which nodes fold keys, for an origin that ignores their case" json:",omitzero"`
	Topics       []topicSpec   `yaml:"topics" doc:"topics with events about the kind"`
	Event        eventSpec     `yaml:"event" doc:"how to read these events"`
	Document     documentSpec  `yaml:"document" doc:"how to read a document of the origin"`
	Origin       originSpec    `yaml:"origin" doc:"paths of the kind at the origin"`
	Absent       Absent        `yaml:"absent" doc:"another place for origin.absent" json:",omitzero"`
	TTL          time.Duration `yaml:"ttl" min:"1ms" max:"8760h" doc:"how long an entry is kept after it was verified, ± 10 %"`
	NegativeTTL  time.Duration `yaml:"negative_ttl" min:"1ms" max:"8760h" doc:"how long the absence of an item is kept"`
	MaxStale     time.Duration `yaml:"max_stale" min:"0s" max:"8760h" doc:"how long an entry may be served STALE after it was last known to be current"`
	ConfirmAfter time.Duration `yaml:"confirm_after" min:"0s" max:"1m" doc:"time between an event without a version and the read that confirms it"`
	Bulk         bool          `yaml:"bulk" doc:"the critical kind grows with the tenant, and never evicts critical kinds without this key" json:"-"`
}

type topicSpec struct {
	Name    string   `yaml:"name" doc:"name of the topic"`
	Aliases []string `yaml:"aliases" doc:"other names of the topic"`
}

type eventSpec struct {
	Key   string    `yaml:"key" doc:"key of the item, an expression over event"`
	Sets  string    `yaml:"sets" doc:"whether the event sets the value; otherwise it invalidates"`
	Value valueSpec `yaml:"value" doc:"canonical value, over event; default: the event invalidates"`
}

type documentSpec struct {
	Key     string    `yaml:"key" doc:"key of the item, an expression over doc"`
	Version string    `yaml:"version" doc:"version of the item, over doc"`
	Valid   string    `yaml:"valid" doc:"whether the document is valid; an invalid one is an error of the origin and is not kept"`
	Value   valueSpec `yaml:"value" doc:"canonical value, over doc; default: the whole document"`
}

type originSpec struct {
	One      string    `yaml:"one" doc:"path of an item, with {tenant} and {key}"`
	List     string    `yaml:"list" doc:"path of the list of all items, with {tenant}"`
	Snapshot bool      `yaml:"snapshot" doc:"the pages of a list are one consistent view"`
	Document string    `yaml:"document" doc:"document in the response about an item, an expression over body; default: the whole body" json:",omitzero"`
	Items    string    `yaml:"items" doc:"list of documents in a page, over body; default: the whole body" json:",omitzero"`
	Next     valueSpec `yaml:"next" doc:"URL of the next page, or {parameter: expression} for its query, over body, page, and count; default: the Link header" json:",omitzero"`
	Absent   Absent    `yaml:"absent" doc:"responses that mean that an item does not exist; default: origin.absent of the node" json:",omitzero"`
	Headers  Headers   `yaml:"headers" doc:"headers of requests about the kind, beside origin.headers of the node" json:",omitzero"`
}

// valueSpec is one expression, or one for each member of an object, in the order of the file.
type valueSpec struct {
	Single  string
	Members []memberSpec
}

type memberSpec struct{ Name, Expression string }

func (v valueSpec) given() bool { return v.Single != "" || len(v.Members) > 0 }

// DecodeNode implements [strictyaml.NodeDecoder].
func (v *valueSpec) DecodeNode(r *strictyaml.Report, n *yaml.Node, key string) {
	if n.Kind == yaml.ScalarNode {
		v.Single = r.Text(n, key)
		return
	}
	for name, node := range r.Members(n, key) {
		v.Members = append(v.Members, memberSpec{name, r.Text(node, key+"."+name)})
	}
	if len(v.Members) == 0 {
		r.Add(key, "is empty; write {name: expression}, or remove the key")
	}
}

// warn adds warnings about valid but surprising settings.
func (p *parser) warn(at string, spec *kindSpec) {
	note := func(key, text string) {
		p.warnings = append(p.warnings, fmt.Sprintf("%s: kind %s: %s", p.r.Place(at+"."+key), spec.Name,
			text))
	}
	sets := spec.Event.Value.given()
	switch given := p.r.Given(at + ".confirm_after"); {
	case given && !sets:
		note("confirm_after", "confirm_after has no effect: events of this kind set no value")
	case given && spec.ConfirmAfter == 0:
		note("confirm_after",
			"confirm_after is 0s: the publisher must order its events, "+
				"because the coherence promise does not hold for this kind")
	}
	if classOf(spec.Class) == cache.Critical && spec.Origin.List == "" {
		note("origin", "critical without origin.list: entries are not loaded in advance, "+
			"and each missing key costs a read of the origin")
	}
	if spec.Bulk && classOf(spec.Class) == cache.Reference {
		note("bulk", "bulk has no effect: reference kinds are evicted before all critical ones")
	}
	if !strings.Contains(spec.Origin.One, "{tenant}") {
		note("origin.one",
			"the path has no {tenant}: the origin must distinguish tenants by X-Tenant-Id")
	}
	if spec.Origin.Next.given() && !spec.Origin.Snapshot {
		note("origin.next", "several pages without origin.snapshot may show different states, "+
			"so each missing key costs a read of the origin")
	}
}

// check reports missing, invalid, and contradictory settings.
func (p *parser) check(at string, spec *kindSpec) {
	p.checkName(at, spec.Name)
	p.checkPath(at+".origin.one", spec.Origin.One, true)
	p.checkPath(at+".origin.list", spec.Origin.List, false)
	p.require(at+".origin.one", "the path of an item, such as /api/tenants/{tenant}/things/{key}")
	p.checkAbsent(at, spec)
	spec.Origin.Headers.Resolve(filepath.Dir(p.file))
	spec.Origin.Headers.Check(p.r, at+".origin.headers")
	if !p.r.Given(at + ".class") {
		p.r.Add(at+".class", "is missing; write critical, reference, or on-demand")
	}
	if p.r.HasProblem(at + ".class") {
		return
	}
	for i := range spec.Topics {
		p.topic(at, i, spec)
	}
	if spec.Class == cache.OnDemand.String() {
		p.checkOnDemand(at)
		return
	}
	p.require(at+".ttl", "how long to keep entries, such as 5m")
	p.checkEvent(at, spec)
	p.checkCanonical(at, spec)
	p.checkList(at, spec)
}

// checkAbsent moves the setting to the origin if the file has it beside the origin.
func (p *parser) checkAbsent(at string, spec *kindSpec) {
	if !p.r.Given(at + ".absent") {
		spec.Origin.Absent.Check(p.r, at+".origin.absent")
		return
	}
	if p.r.Given(at + ".origin.absent") {
		p.r.Add(at+".absent", "is the same setting as origin.absent; remove one of them")
	}
	spec.Absent.Check(p.r, at+".absent")
	spec.Origin.Absent, spec.Absent = spec.Absent, Absent{}
}

func (p *parser) require(key, what string) {
	if !p.r.Given(key) {
		p.r.Add(key, "is missing; write %s", what)
	}
}

func (p *parser) checkName(at, name string) {
	key := at + ".name"
	if !p.r.Given(key) {
		p.r.Add(key, "is missing; write the name of the kind")
		return
	}
	if p.r.HasProblem(key) {
		return
	}
	if wrong := checkName(name); wrong != "" {
		p.r.Add(key, "%s", wrong)
	}
	if first, ok := p.names[name]; ok {
		p.r.Add(key, "%s is also the name of the kind at %s; choose another", name, p.r.Place(first))
		return
	}
	p.names[name] = key
}

// keysOfKept returns the keys that on-demand kinds do not have.
func keysOfKept() []string {
	return []string{
		"topics", "event", "document", "ttl", "negative_ttl", "max_stale", "confirm_after", "bulk",
		"origin.list", "origin.snapshot", "origin.document", "origin.items", "origin.next", "key_case",
	}
}

// checkOnDemand rejects settings of kinds that are kept.
func (p *parser) checkOnDemand(at string) {
	for _, key := range keysOfKept() {
		if p.r.Given(at + "." + key) {
			p.r.Add(at+"."+key, "contradicts class on-demand, whose values are never kept; remove it")
		}
	}
}

func (p *parser) checkEvent(at string, spec *kindSpec) {
	switch {
	case len(spec.Topics) > 0:
		p.require(at+".event.key", "the key of the item in events, such as event.data.id")
	case p.r.Given(at + ".event"):
		p.r.Add(at+".event",
			"has no effect, because the kind has no topics; add topics, or remove it")
	case spec.Class == cache.Critical.String() && !p.r.HasProblem(at+".topics"):
		p.r.Add(at+".topics",
			"is missing; critical kinds need events (or choose class reference)")
	}
	if p.r.Given(at+".event.sets") && !p.r.Given(at+".event.value") {
		p.r.Add(at+".event.sets", "has no effect without event.value; add that, or remove this")
	}
}

// checkCanonical rejects an event and a document that map to objects with different members. The
// result of a read would depend on which of them came last.
func (p *parser) checkCanonical(at string, spec *kindSpec) {
	event, document := spec.Event.Value.Members, spec.Document.Value.Members
	if len(event) == 0 || len(document) == 0 {
		return
	}
	same := func(a, b memberSpec) bool { return a.Name == b.Name }
	if !slices.EqualFunc(event, document, same) {
		p.r.Add(at+".event.value",
			"differs from document.value; both need the same members in the same order")
	}
}

func (p *parser) checkList(at string, spec *kindSpec) {
	if p.r.Given(at + ".origin.list") {
		p.require(at+".document.key", "the key of the item in documents, such as doc.id")
		return
	}
	for _, key := range []string{".origin.snapshot", ".origin.items", ".origin.next"} {
		if p.r.Given(at+key) && (spec.Origin.Snapshot || key != ".origin.snapshot") {
			p.r.Add(at+key, "has no effect without origin.list; add that, or remove this")
		}
	}
}

func (p *parser) checkPath(key, path string, one bool) {
	if !p.r.Given(key) || p.r.HasProblem(key) {
		return
	}
	if err := origin.CheckPath(path, one); err != nil {
		p.r.Add(key, "%v", err)
	}
}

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
