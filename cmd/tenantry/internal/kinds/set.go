package kinds

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/subscriber"
	"github.com/tenantry/tenantry/subscriber/rawjson"
)

// Set is the kinds of a node, in the order of the file. It implements [subscriber.Kinds].
type Set struct {
	kinds    []*Kind
	blanks   []*cache.Kind       // see addBlanks
	byTopic  map[string][]*Kind  // aliases included
	topics   []string            // sorted
	envelope subscriber.Envelope // nil: the default
	previous envelopeField       // finds the data before a change
	keyCases map[string]Case     // of the kinds that fold their keys
	options  Options
	warnings []string
	file     string
	root     *yaml.Node // of the file, with all overrides

	cacheWarnings []string // the warnings that concern only caching
}

// Inputs returns the names of the kinds that decisions read.
func Inputs() []string {
	return []string{"user-status", "role", "plan", "credit-config", "credit-balance"}
}

// grantsAccess reports whether users get a no without their item of a kind.
func grantsAccess(kind string) bool {
	return kind == "user-status" || kind == "role" || kind == "plan"
}

// Kinds returns all kinds. Callers must not change the slice.
func (s *Set) Kinds() []*Kind { return s.kinds }

// Kind returns the kind with this name, or nil.
func (s *Set) Kind(name string) *Kind {
	i := slices.IndexFunc(s.kinds, func(k *Kind) bool { return k.spec.Name == name })
	if i < 0 {
		return nil
	}
	return s.kinds[i]
}

// Cache returns the kinds for the cache. The ID of a kind is its index at first.
func (s *Set) Cache() []*cache.Kind {
	all := make([]*cache.Kind, len(s.kinds))
	for i, k := range s.kinds {
		all[i] = k.cache
	}
	return slices.Concat(all, s.blanks)
}

// Origin returns the kinds for the origin reader, including on-demand ones.
func (s *Set) Origin() []origin.Kind {
	all := make([]origin.Kind, len(s.kinds))
	for i, k := range s.kinds {
		o := &k.spec.Origin
		all[i] = origin.Kind{
			Name: k.spec.Name, ItemPath: o.One, ListPath: o.List, Document: k, For: k.forRead,
			KeyName:    k.spec.Document.Key + k.Inherited("document.key"),
			Definition: k.cache.Definition, PerTenant: k.spec.PerTenant,
			Absent: origin.Absence{Status: o.Absent.Status, Body: o.Absent.Body},
			Check:  k.checkReply, CursorHasFilters: o.CursorHasFilters,
		}
		if k.summed() != "" {
			all[i].Sum = k.sum
		}
		if k.response != (responseEnvelope{}) {
			all[i].Envelope, all[i].Extent = &k.response, k.response.extent
			all[i].HidesNext = k.hidesNext
		}
	}
	return all
}

// Equal reports whether both sets have the same options and the same kinds in the same order.
func (s *Set) Equal(o *Set) bool {
	same := func(a, b *Kind) bool { return reflect.DeepEqual(a.spec, b.spec) }
	return s.options == o.options && slices.EqualFunc(s.kinds, o.kinds, same)
}

// Warnings returns valid settings that may surprise, such as one that voids the coherence promise,
// each with its place.
func (s *Set) Warnings() []string { return s.warnings }

// WarningsWithoutCache returns the [Set.Warnings] that also hold for a node that caches nothing.
func (s *Set) WarningsWithoutCache() []string {
	isOfCache := func(text string) bool { return slices.Contains(s.cacheWarnings, text) }
	return slices.DeleteFunc(slices.Clone(s.warnings), isOfCache)
}

// Topics returns the names of all topics, sorted. It includes aliases if [Options.Aliases] is set.
func (s *Set) Topics() []string { return s.topics }

// BusTopics returns the topics that a node follows: [Set.Topics], and one for changed rows if a
// kind has tables. Kinds with only a query or items get it too, because a tenant needs a channel.
func (s *Set) BusTopics() []string {
	hasTables := slices.ContainsFunc(s.kinds, func(k *Kind) bool { return len(k.tables) > 0 })
	if hasTables || (len(s.topics) == 0 && len(s.OverHTTP()) < len(s.kinds)) {
		return append(slices.Clone(s.topics), subscriber.RowsTopic)
	}
	return s.topics
}

// ForTopic returns the kinds of a topic, which may be an alias. Callers must not change the slice.
func (s *Set) ForTopic(topic string) []*Kind { return s.byTopic[topic] }

// KindsOfTopic returns the names of the kinds that an event on a topic may change. The topic may be
// an alias. The result is nil for an unknown topic.
func (s *Set) KindsOfTopic(topic string) []string {
	var names []string
	for _, k := range s.byTopic[topic] {
		names = append(names, k.spec.Name)
	}
	return names
}

// Changes returns the changes that an event makes to the kinds of its topic. It skips a kind whose
// key the event lacks, unless the event has no key for any kind. An event that deletes the tenant
// changes no single entry. The error is always a [*subscriber.RefusedError].
func (s *Set) Changes(e *subscriber.Event) ([]subscriber.Change, error) {
	followers := s.byTopic[e.Topic]
	if len(followers) == 0 {
		return nil, &subscriber.RefusedError{Reason: "unknown_topic", Detail: "no kind has this topic"}
	}
	if e.TenantDeleted {
		return nil, nil
	}
	m := newEvent(e, s.envelope != nil)
	changes := make([]subscriber.Change, 0, len(followers))
	var missing error
	var isExplained bool // missing shows an inherited expression
	for _, k := range followers {
		c, err := k.change(m, e)
		switch {
		case err == nil:
			changes = append(changes, c)
		case errors.Is(err, errMissing):
			if !isExplained {
				missing = rejectKey(&k.spec, k.explain("event.key", err))
				isExplained = k.Inherited("event.key") != ""
			}
		default:
			return nil, rejectKey(&k.spec, k.explain("event.key", err))
		}
	}
	if len(changes) == 0 {
		return nil, missing
	}
	if s.previous.from != nil {
		return s.removePrevious(e, changes)
	}
	return changes, nil
}

// Unmet explains why an event sets no value of a kind: it returns the key of the kind that finds
// nothing in the event, and the reason. The error is nil if the kind expects no value.
func (s *Set) Unmet(k *Kind, e *subscriber.Event) (key string, err error) {
	m := newEvent(e, s.envelope != nil)
	c, err := k.change(m, e)
	if err != nil {
		return "event.key", fmt.Errorf("%s: %w", k.spec.Event.Key, k.explain("event.key", err))
	}
	if c.Effect != subscriber.Invalidate || k.event.value == nil || e.NamesRemoval() {
		return "", nil
	}
	if k.event.sets != nil && !k.event.sets.isTrue(m) {
		return "event.sets", k.explain("event.sets", errNotSet)
	}
	v, err := k.event.value.json(m)
	if err == nil && k.usesRoundedID(m, v) {
		return "event.value", ErrRoundedValue
	}
	key = "event.value" + memberOf(err)
	return key, k.explain(key, err)
}

// errNotSet is the reason of [Set.Unmet] if a kind does not want the value of an event.
var errNotSet = errors.New("event.sets is not true for this event")

// memberError says which member of a value has no result.
type memberError struct {
	name string
	err  error
}

func (e *memberError) Error() string { return fmt.Sprintf("%q: %v", e.name, e.err) }

func (e *memberError) Unwrap() error { return e.err }

// memberOf returns "." and the member of a value that an error is about, or "".
func memberOf(err error) string {
	if e, ok := errors.AsType[*memberError](err); ok {
		return "." + e.name
	}
	return ""
}

// link indexes the topics and spellings of the kinds.
func (s *Set) link(aliases map[string][]string, useAliases bool) {
	s.byTopic, s.keyCases = map[string][]*Kind{}, map[string]Case{}
	for _, k := range s.kinds {
		if k.spec.KeyCase.Folds() {
			s.keyCases[k.spec.Name] = k.spec.KeyCase
		}
		for _, t := range k.spec.Topics {
			names := []string{t.Name}
			if useAliases {
				names = append(names, aliases[t.Name]...)
			}
			for _, name := range names {
				s.byTopic[name] = append(s.byTopic[name], k)
			}
		}
	}
	s.topics = slices.Sorted(maps.Keys(s.byTopic))
}

// Kind is a compiled kind of a [Set].
type Kind struct {
	spec     kindSpec
	place    func(key string) string
	cache    *cache.Kind
	event    eventMapping
	document documentMapping
	response responseEnvelope
	failure  *expression // origin.error; nil: the usual signs
	paging   *paging     // nil: each item counts as whole
	tables   []Table
	// lacksTables is set only with [Options.IsDraft].
	lacksTables bool
	inherited   map[string]string // see Inherited

	onWarning func(Warning) // may be nil
}

type eventMapping struct {
	key     *expression
	sets    *expression // nil: the event sets the value if it has one
	value   *value      // nil: the event always invalidates
	members []string    // of event.data that these read

	addsExceptions bool
}

type documentMapping struct {
	key     *expression // nil: documents have no key
	version *expression // nil: documents have no version
	valid   *expression // nil: every document with a value is valid
	value   *value      // nil: the whole document
	members []string    // of doc that the kind reads

	addsExceptions bool
}

// Name returns the name of the kind.
func (k *Kind) Name() string { return k.spec.Name }

// Cache returns the kind for the cache, always the same pointer.
func (k *Kind) Cache() *cache.Kind { return k.cache }

// PerTenant reports whether each tenant has one item, whose key is the name of the tenant.
func (k *Kind) PerTenant() bool { return k.spec.PerTenant }

// GrantsAccess reports whether all users get a no if the kind has no items.
func (k *Kind) GrantsAccess() bool { return grantsAccess(k.spec.Name) }

// NamesMember reports whether document.value or a whole item has a member.
func (k *Kind) NamesMember(name string) bool {
	isIt := func(m memberSpec) bool { return m.Name == name }
	return slices.ContainsFunc(k.spec.Document.Value.Members, isIt) || k.keepsItemMember(name)
}

// MayHaveMember reports whether document.value lists a member, or leaves the members to the origin.
func (k *Kind) MayHaveMember(name string) bool {
	return len(k.spec.Document.Value.Members) == 0 || k.NamesMember(name)
}

// Headers returns the headers of requests to the origin about this kind.
func (k *Kind) Headers() Headers { return k.spec.Origin.Headers }

// EventKey returns the expression for the key of an event, or "". Kinds with the same one have the
// same keys.
func (k *Kind) EventKey() string { return k.spec.Event.Key }

// EventMembers returns the names of the members of event.data that the kind reads.
func (k *Kind) EventMembers() []string { return k.event.members }

func (e *eventSpec) members() []string {
	member := regexp.MustCompile(`\bevent\.data(?:\.(\w+)|\[["']([^"']+)["']\])`)
	return membersRead(member, e.Value, e.Key, e.Sets, e.Value.Single)
}

// membersRead returns the names that a pattern captures in some texts, and in the expressions for
// the members of a value.
func membersRead(member *regexp.Regexp, value valueSpec, texts ...string) (names []string) {
	for _, m := range value.Members {
		texts = append(texts, m.Expression)
	}
	for _, found := range member.FindAllStringSubmatch(strings.Join(texts, "\n"), -1) {
		if name := found[1] + found[2]; !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// DocumentKey returns the expression for the key of a document, or "".
func (k *Kind) DocumentKey() string { return k.spec.Document.Key }

// DocumentVersion returns the expression for the version of a document, or "".
func (k *Kind) DocumentVersion() string { return k.spec.Document.Version }

// ValuePlace returns where the file has the member of a document's value that caused an error.
func (k *Kind) ValuePlace(err error) string { return k.place("document.value" + memberOf(err)) }

// Place returns where a key of the kind is in its file, such as "kinds.yaml:12". A missing key has
// the place of the nearest key above it.
func (k *Kind) Place(key string) string { return k.place(key) }

// HasEventValue reports whether an event can carry the value, which saves a read of the origin.
func (k *Kind) HasEventValue() bool { return k.event.value != nil }

// change returns the change that an event makes to the kind. It fails only without a valid key. An
// event that may remove the item never sets its value, so that the origin decides.
func (k *Kind) change(m *input, e *subscriber.Event) (subscriber.Change, error) {
	key, err := k.eventKey(e.Tenant, m)
	if err != nil {
		return subscriber.Change{}, err
	}
	m.key = key
	c := subscriber.Change{Kind: k.spec.Name, Key: key, Effect: subscriber.Invalidate}
	c.Rounding, err = k.keyRounding(key, m)
	if err != nil {
		return subscriber.Change{}, err
	}
	v, ok := k.event.set(m)
	hasValue := ok && !k.usesPlaceholder(m, v) && !k.usesRoundedID(m, v)
	switch {
	case e.Deleted:
		if c.Effect = subscriber.Remove; hasValue && e.Versioned {
			c.Value = v // only a part of the item may be gone
		}
	case e.NamesRemoval():
	case hasValue:
		c.Effect, c.Value = subscriber.Set, v
		k.reportWarnings(e.Tenant, key, v)
	default:
		c.Value = k.expectedBalance(e)
	}
	return c, nil
}

// expectedBalance returns the data of an event if it is a valid document of a balance that events
// do not set, or nil. So a debit need not delay a decision while the origin is behind its version.
func (k *Kind) expectedBalance(e *subscriber.Event) []byte {
	isWhole := k.event.value == nil && k.document.valid != nil && k.document.version != nil
	if k.spec.Name != "credit-balance" || !isWhole || !e.Versioned {
		return nil
	}
	_, value, _, _, err := k.Map(e.Data) //nolint:dogsled // the event has the key and the version
	if err != nil {
		return nil
	}
	return value
}

// eventKey returns the valid key of an event, in the spelling of the kind.
func (k *Kind) eventKey(tenant string, m *input) (string, error) {
	if k.spec.PerTenant {
		return tenant, nil
	}
	key, err := k.event.key.text(m)
	if err != nil {
		return "", err
	}
	if hasPlaceholder([]byte(key)) {
		return "", invalidKeyError("the key is Debezium's placeholder; set REPLICA IDENTITY FULL")
	}
	key = k.spec.KeyCase.Fold(key)
	return key, checkKey(key)
}

// set returns the canonical value, or false if the event does not set it.
func (e *eventMapping) set(m *input) ([]byte, bool) {
	if e.value == nil || e.sets != nil && !e.sets.isTrue(m) {
		return nil, false
	}
	v, err := e.value.json(m)
	if err == nil && e.addsExceptions {
		v = withExceptions(v, m, dataMember)
	}
	return v, err == nil
}

// errInvalid rejects a document that does not meet document.valid, such as one with a member of the
// wrong type.
var errInvalid = errors.New("the document is not valid: document.valid of the kind is not true")

// Map implements origin.Mapping. The document must be a JSON object that meets document.valid.
// On-demand kinds accept any JSON and return it unchanged. A version that is neither a whole number
// nor a string with one counts as missing. One with more than 64 bits is an error.
func (k *Kind) Map(doc []byte) (key string, value []byte, version uint64, versioned bool,
	err error) {
	return reading{Kind: k}.Map(doc)
}

// reading is a kind during one read of the origin, whose tenant and key expressions may use.
type reading struct {
	*Kind
	about subject
}

// forRead implements [origin.Kind.For].
func (k *Kind) forRead(tenant, key string) (origin.Mapping, origin.Envelope) {
	r := reading{k, subject{tenant, key}}
	if k.response == (responseEnvelope{}) {
		return r, nil
	}
	envelope := k.response
	envelope.about = r.about
	return r, &envelope
}

// Map is [Kind.Map]. In a list, expressions get the key from document.key.
func (k reading) Map(doc []byte) (key string, value []byte, version uint64, versioned bool,
	err error) {
	if !json.Valid(doc) || !utf8.Valid(doc) {
		return "", nil, 0, false, errors.New("the document is not JSON in UTF-8")
	}
	if k.cache.Class == cache.OnDemand {
		return "", doc, 0, false, nil
	}
	if doc = bytes.TrimLeft(doc, " \t\r\n"); doc[0] != '{' {
		return "", nil, 0, false, errors.New("the document is not a JSON object")
	}
	m := newDocument(doc, k.about)
	if key, err = k.document.keyOf(m); err != nil {
		return "", nil, 0, false, fmt.Errorf("the document's key: %w", k.explain("document.key", err))
	}
	key = k.spec.KeyCase.Fold(key)
	m.key = cmp.Or(m.key, key)
	if err := k.paging.check(doc); err != nil {
		return key, nil, 0, false, err
	}
	if value, err = k.document.valueOf(m); err != nil {
		err = k.explain("document.value"+memberOf(err), err)
		return key, nil, 0, false, fmt.Errorf("the document's value: %w", err)
	}
	if k.document.valid != nil && !k.document.valid.isTrue(m) {
		return key, nil, 0, false, k.explain("document.valid", errInvalid)
	}
	if version, versioned, err = k.document.versionOf(m); err != nil {
		err = k.explain("document.version", err)
		return key, nil, 0, false, fmt.Errorf("the document's version: %w", err)
	}
	k.reportWarnings(k.about.tenant, m.key, value)
	return key, value, version, versioned, nil
}

func (d *documentMapping) keyOf(m *input) (string, error) {
	if d.key == nil {
		return "", nil
	}
	key, err := d.key.text(m)
	if errors.Is(err, errMissing) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	return key, checkKey(key)
}

func (d *documentMapping) valueOf(m *input) ([]byte, error) {
	if d.value == nil {
		var b bytes.Buffer
		rawjson.Compact(&b, m.raw)
		return b.Bytes(), nil
	}
	v, err := d.value.json(m)
	if err == nil && d.addsExceptions {
		v = withExceptions(v, m)
	}
	return v, err
}

func (d *documentMapping) versionOf(m *input) (version uint64, versioned bool, err error) {
	text := d.versionText(m)
	if text == "" {
		return 0, false, nil
	}
	version, err = strconv.ParseUint(text, 10, 64)
	if errors.Is(err, strconv.ErrRange) {
		return 0, false, fmt.Errorf("%.40s has more than 64 bits", text)
	}
	return version, err == nil, nil
}

// versionText returns the digits of a version that is a whole number, such as 7.0. For others it
// returns "" or the text itself.
func (d *documentMapping) versionText(m *input) string {
	var b bytes.Buffer
	if d.version == nil || d.version.json(&b, m) != nil {
		return ""
	}
	text := b.String()
	if strings.HasPrefix(text, `"`) {
		text, _ = rawjson.Unquote(b.Bytes())
	}
	if strings.Trim(text, "0123456789") != "" && checkNumber(text) == nil { // such as 7.0
		text, _ = wholeNumber(text)
	}
	return text
}

// value builds the canonical value: the result of one expression, or an object with an expression
// for each member, in the order of the file.
type value struct {
	single  *expression
	members []memberExpression
}

type memberExpression struct {
	name   string
	prefix string // `"name":`
	from   *expression
}

func (v *value) json(m *input) ([]byte, error) {
	var b bytes.Buffer
	if v.single != nil {
		err := v.single.json(&b, m)
		return b.Bytes(), err
	}
	separator := byte('{')
	for _, member := range v.members {
		b.WriteByte(separator)
		separator = ','
		b.WriteString(member.prefix)
		if err := member.from.json(&b, m); err != nil {
			return nil, &memberError{member.name, err}
		}
	}
	b.WriteByte('}')
	return b.Bytes(), nil
}
