package kinds

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"cel.dev/cel-go/cel"
	"go.yaml.in/yaml/v3"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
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
	// TenantInHeader says that the headers of all requests have {tenant}.
	TenantInHeader bool
	// IsDraft accepts queries that still lack their tables.
	IsDraft bool
	// OmitsHeaderFiles leaves out the headers whose values are in files.
	OmitsHeaderFiles bool

	// isOptIn is set for the preset postgres. The last layer of overrides describes its kinds.
	isOptIn bool
}

// Parse compiles a kinds file with layers of overrides. The name of the file appears in messages.
// An invalid file returns a [*strictyaml.ProblemsError] with all problems, each with its line and
// key.
func Parse(file string, data []byte, o Options, layers ...Overrides) (*Set, error) {
	var spec fileSpec
	doc := newOverlay(file, data, layers, o.isOptIn)
	p, err := newParser(file, doc.Decode(&spec), o)
	if err != nil {
		return nil, err
	}
	p.overridden = doc.overridden
	set := p.set(spec.Kinds)
	if err := doc.err(); err != nil {
		return nil, err
	}
	set.warnings = slices.Concat(doc.slips, set.warnings)
	set.options, set.file, set.root = o, file, doc.Root
	set.link(p.aliases(), o.Aliases)
	if o.isOptIn {
		set.keepBalancesLonger()
	}
	if err := subscriber.CheckTopics(set.BusTopics()); err != nil {
		p.r.Add("kinds", "%v, or follow a database with postgres.tables", err)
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
	event, doc, body compilers
	options          Options
	names            map[string]string // name of a kind → its key in the file
	overridden       map[string]bool   // see overlay
	topics           map[string]*topic
	warnings         []string
	cacheWarnings    []string // the warnings that concern only caching
}

// compilers compile the expressions over one message. All of them may use the tenant, but only some
// know the key.
type compilers struct{ plain, withKey *compiler }

func newCompilers(variable string, t *cel.Type, more ...string) (all compilers, err error) {
	c, err := newCompiler(variable, t, more...)
	if err != nil {
		return all, err
	}
	if all.plain, err = c.with(tenantVariable); err != nil {
		return all, err
	}
	all.withKey, err = all.plain.with(keyVariable)
	return all, err
}

func newParser(file string, r *strictyaml.Report, o Options) (*parser, error) {
	event, eventErr := newCompilers(eventVariable, objectType())
	doc, docErr := newCompilers(documentVariable, objectType())
	body, bodyErr := newCompilers(bodyVariable, cel.DynType, pageVariable, countVariable)
	return &parser{
		r: r, file: file, event: event, doc: doc, body: body, names: map[string]string{},
		topics: map[string]*topic{}, options: o,
	}, errors.Join(eventErr, docErr, bodyErr)
}

func (p *parser) set(specs []kindSpec) *Set {
	s := &Set{}
	switch {
	case len(specs) == 0 && p.r.Err() == nil && p.options.isOptIn:
		p.r.Variable("", "", "the file describes no kind of the preset postgres; under "+
			"kinds.overrides, give user-status a postgres.query")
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
	s.cacheWarnings = p.cacheWarnings
	return s
}

func (p *parser) kind(id int, spec *kindSpec) *Kind {
	at := strictyaml.Index("kinds", id)
	written := *spec // check removes the comments of the query
	p.check(at, spec)
	p.defaults(at, spec)
	k := &Kind{spec: *spec, cache: cacheKind(id, spec)}
	k.place = func(key string) string { return p.r.Place(at + "." + key) }
	k.inherited = p.inherited(at, spec)
	event, doc, docKey := p.event.withKey, p.doc.withKey, p.doc.withKey
	if spec.Origin.List != "" {
		docKey = p.doc.plain
	}
	k.event.key = p.expression(at+".event.key", p.event.plain, spec.Event.Key, cel.StringType)
	k.event.sets = p.expression(at+".event.sets", event, spec.Event.Sets, cel.BoolType)
	k.event.value = p.value(at+".event.value", event, spec.Event.Value)
	k.event.members = spec.Event.members()
	k.event.addsExceptions = spec.addsExceptionsOfEvents()
	k.document.members, _ = spec.documentMembers()
	k.document.addsExceptions = spec.addsExceptionsOfDocuments()
	k.tables = p.tables(at, spec)
	p.warnAboutComments(at, &written)
	k.document.version = p.expression(at+".document.version", doc, spec.Document.Version,
		cel.UintType, cel.IntType)
	k.document.valid = p.expression(at+".document.valid", doc, spec.Document.Valid, cel.BoolType)
	k.document.value = p.value(at+".document.value", doc, spec.Document.Value)
	if !p.hasQuery(at) {
		k.document.key = p.expression(at+".document.key", docKey, spec.Document.Key, cel.StringType)
		k.response.document = p.expression(at+".origin.document", p.body.withKey, spec.Origin.Document)
		k.response.items = p.expression(at+".origin.items", p.body.plain, spec.Origin.Items)
		k.response.next = p.value(at+".origin.next", p.body.plain, spec.Origin.Next)
		k.response.isWhole = spec.Origin.Next.Single == "null"
		k.failure = p.expression(at+".origin.error", p.body.plain, spec.Origin.Error, cel.BoolType)
		k.paging = newPaging(spec)
	}
	if k.HasItems() {
		if p.r.Err() == nil { // its expressions have compiled
			k.cache.Items = p.items(at, k)
		}
		return k
	}
	p.warn(at, spec)
	p.requireTables(at, k)
	p.warnAboutClock(at, k)
	return k
}

func cacheKind(id int, spec *kindSpec) *cache.Kind {
	k := &cache.Kind{
		ID: id, Name: spec.Name, Class: classOf(spec.Class),
		TTL: spec.TTL, NegativeTTL: spec.NegativeTTL, MaxStale: spec.MaxStale,
		ConfirmAfter: spec.ConfirmAfter, NoEvents: len(spec.Topics)+len(spec.Postgres.Tables) == 0,
		Listed: spec.Origin.List != "", Snapshot: spec.Origin.Snapshot, Bulk: spec.Bulk,
		ListOnly: spec.Origin.One == "" && spec.Items == nil, Relayed: len(spec.Postgres.Tables) > 0,
		Debited:     spec.Name == "credit-balance",
		HasTopics:   len(spec.Topics) > 0,
		CheckEvents: grantsAccess(spec.Name),
	}
	k.IsInput = k.CheckEvents || k.Debited || spec.Name == "credit-config"
	if spec.grantsPermissions() {
		k.Restriction = someExceptions
	}
	// The service of the preset crm need not publish balances. Copies of its file mean the same.
	isAsInCRM := k.Debited && k.Class == cache.Reference && !spec.Event.Value.given()
	k.OptionalEvents = isAsInCRM && !k.Relayed && spec.Postgres.Query == ""
	if spec.Postgres.Query != "" {
		k.Listed = k.Class == cache.Critical && !spec.PerTenant
		k.Snapshot, k.ListOnly, k.NoLag = true, false, true
	}
	return k
}

func (p *parser) hasQuery(at string) bool { return p.r.Given(at + ".postgres.query") }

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
	KeyCase      Case          `yaml:"key_case" oneof:"exact|lower|upper" doc:"letter case to which nodes convert keys, for an origin that ignores case" json:",omitzero"`
	PerTenant    bool          `yaml:"per_tenant" doc:"each tenant has one item, whose key is the name of the tenant" json:",omitzero"`
	Topics       []topicSpec   `yaml:"topics" doc:"topics with events about the kind"`
	Event        eventSpec     `yaml:"event" doc:"how to read these events"`
	Document     documentSpec  `yaml:"document" doc:"how to read a document of the origin"`
	Origin       originSpec    `yaml:"origin" doc:"paths of the kind at the origin"`
	Postgres     postgresSpec  `yaml:"postgres" doc:"the kind in the database of origin.postgres" json:",omitzero"`
	Items        itemsSpec     `yaml:"items" doc:"documents by key, the same for each tenant, instead of an origin" json:",omitzero"`
	Absent       Absent        `yaml:"absent" doc:"another place for origin.absent" json:",omitzero"`
	TTL          time.Duration `yaml:"ttl" min:"1ms" max:"8760h" doc:"how long an entry is kept after it was verified, ± 10 %"`
	NegativeTTL  time.Duration `yaml:"negative_ttl" min:"1ms" max:"8760h" doc:"how long a missing item is cached (negative cache)"`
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

// valueSpec is one expression, or one for each member of an object, in the order of the file.
type valueSpec struct {
	Single  string
	Members []memberSpec
}

var _ strictyaml.NodeDecoder = (*valueSpec)(nil)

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

// note adds a warning about a key of a kind.
func (p *parser) note(at string, spec *kindSpec, key, text string) {
	p.warnings = append(p.warnings, fmt.Sprintf("%s: kind %s: %s", p.r.Place(at+"."+key), spec.Name,
		text))
}

// noteOfCache adds a warning that concerns only a node that caches.
func (p *parser) noteOfCache(at string, spec *kindSpec, key, text string) {
	p.note(at, spec, key, text)
	p.cacheWarnings = append(p.cacheWarnings, p.warnings[len(p.warnings)-1])
}

// warn adds warnings about valid but surprising settings.
func (p *parser) warn(at string, spec *kindSpec) {
	note := func(key, text string) { p.noteOfCache(at, spec, key, text) }
	sets := spec.Event.Value.given()
	switch given := p.r.Given(at + ".confirm_after"); {
	case given && !sets:
		note("confirm_after", "confirm_after has no effect: events of this kind set no value")
	case given && spec.ConfirmAfter == 0:
		note("confirm_after",
			"confirm_after is 0s: the publisher must order its events, "+
				"because the coherence promise does not hold for this kind")
	}
	if spec.Bulk && classOf(spec.Class) == cache.Reference {
		note("bulk", "bulk has no effect: reference kinds are evicted before all critical ones")
	}
	if !p.hasQuery(at) {
		p.warnAboutOrigin(at, spec)
	}
}

func (p *parser) warnAboutOrigin(at string, spec *kindSpec) {
	note := func(key, text string) { p.note(at, spec, key, text) }
	noteOfCache := func(key, text string) { p.noteOfCache(at, spec, key, text) }
	o := &spec.Origin
	if classOf(spec.Class) == cache.Critical && o.List == "" && !spec.PerTenant {
		noteOfCache("origin", "critical without origin.list: entries are not loaded in advance, "+
			"and each missing key costs a read of the origin")
	}
	key, path := "origin.one", o.One
	if o.One == "" {
		key, path = "origin.list", o.List
	}
	isInHeader := p.options.TenantInHeader || o.Headers.NameTenant()
	if !strings.Contains(path, tenantPlaceholder) && !isInHeader {
		note(key, "the path has no {tenant}: the origin must distinguish tenants by X-Tenant-Id")
	}
	for _, text := range o.Headers.Warnings() {
		note("origin.headers", text)
	}
	if o.One == "" && classOf(spec.Class) == cache.Reference {
		noteOfCache("origin", "reference without origin.one: each miss reads the whole list; "+
			"choose class critical, which keeps it")
	}
}

// check reports missing, invalid, and contradictory settings.
func (p *parser) check(at string, spec *kindSpec) {
	p.checkName(at, spec.Name)
	switch {
	case spec.Items != nil:
		p.checkItems(at, spec)
		return
	case p.hasQuery(at):
		p.checkQuery(at, spec)
	default:
		p.checkRoutes(at, spec)
	}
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
	p.checkPerTenant(at, spec)
	p.checkCanonical(at, spec)
	if !p.hasQuery(at) {
		p.checkList(at, spec)
	}
}

// checkRoutes checks how a kind is read over HTTP.
func (p *parser) checkRoutes(at string, spec *kindSpec) {
	p.checkPath(at+".origin.one", spec.Origin.One, !spec.PerTenant)
	p.checkPath(at+".origin.list", spec.Origin.List, false)
	p.checkItemRoute(at)
	p.checkAbsent(at, spec)
	if p.options.OmitsHeaderFiles {
		spec.Origin.Headers.OmitFiles()
	}
	spec.Origin.Headers.Resolve(filepath.Dir(p.file))
	spec.Origin.Headers.Check(p.r, at+".origin.headers")
}

// checkItemRoute requires a path for items, unless the kind has a list.
func (p *parser) checkItemRoute(at string) {
	switch {
	case !p.r.Given(at + ".origin.list"):
		p.require(at+".origin.one", "the path of an item, such as /api/tenants/{tenant}/things/{key}")
	case !p.r.Given(at+".origin.one") && p.r.Given(at+".origin.document"):
		p.r.Add(at+".origin.document", "has no effect without origin.one; add that, or remove this")
	}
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
		"per_tenant", "postgres", "origin.cursor_has_filters", "origin.error", "origin.whole",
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
	case len(spec.Topics) > 0 && spec.PerTenant:
	case len(spec.Topics) > 0:
		p.require(at+".event.key", "the key of the item in events, such as event.data.id")
	case p.r.Given(at + ".event"):
		p.r.Add(at+".event",
			"has no effect, because the kind has no topics; add topics, or remove it")
	case len(spec.Postgres.Tables) > 0, p.hasQuery(at): // see requireTables
	case spec.Class == cache.Critical.String() && !p.r.HasProblem(at+".topics"):
		p.r.Add(at+".topics",
			"is missing; critical kinds need events (or choose class reference)")
	}
	if p.r.Given(at+".event.sets") && !p.r.Given(at+".event.value") {
		p.r.Add(at+".event.sets", "has no effect without event.value; add that, or remove this")
	}
}

// checkPerTenant rejects the settings that concern keys, if the only key is the tenant.
func (p *parser) checkPerTenant(at string, spec *kindSpec) {
	for _, key := range []string{".event.key", ".document.key", ".origin.list", ".key_case"} {
		if spec.PerTenant && p.r.Given(at+key) {
			p.r.Add(at+key, "contradicts per_tenant, whose only key is the tenant; remove it")
		}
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
			"differs from document.value; both need the same fields in the same order")
	}
}

func (p *parser) checkList(at string, spec *kindSpec) {
	if p.r.Given(at + ".origin.list") {
		p.require(at+".document.key", "the key of the item in documents, such as doc.id")
		return
	}
	needsList := func(key string, isSet bool) {
		if isSet {
			p.r.Add(at+key, "has no effect without origin.list; add that, or remove this")
		}
	}
	needsList(".origin.snapshot", spec.Origin.Snapshot)
	needsList(".origin.items", p.r.Given(at+".origin.items"))
	needsList(".origin.next", p.r.Given(at+".origin.next"))
	needsList(".origin.cursor_has_filters", spec.Origin.CursorHasFilters)
}

func (p *parser) checkPath(key, path string, one bool) {
	if !p.r.Given(key) || p.r.HasProblem(key) {
		return
	}
	err := origin.CheckPath(path, one)
	switch {
	case err == nil:
	case one && origin.CheckPath(path, false) == nil:
		p.r.Add(key, "%v; if each tenant has only one item, set per_tenant: true", err)
	default:
		p.r.Add(key, "%v", err)
	}
}

// checkName returns the problem with the name of a kind or topic, or "".
func checkName(name string) string {
	problem := fmt.Sprintf("%.70q is not a valid name; "+
		"write 1 to 64 letters, digits, '.', '_', and '-', but not '.' or '..'", name)
	if len(name) < 1 || len(name) > 64 || name == "." || name == ".." {
		return problem
	}
	for _, c := range []byte(name) {
		letter := c|0x20 >= 'a' && c|0x20 <= 'z'
		if !letter && (c < '0' || c > '9') && c != '.' && c != '_' && c != '-' {
			return problem
		}
	}
	return ""
}
