package eventcheck

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/subscriber"
)

// Suggestion is an envelope that fits the messages of a bus better than the configured one.
type Suggestion struct {
	// Envelope has the fields to change in kinds.envelope.
	Envelope map[string]string `json:"envelope"`
	Samples  int               `json:"samples"`
	// Applied counts the samples that nodes apply now, and Then those with Envelope.
	Applied int `json:"applied"`
	Then    int `json:"then"`
	// Refused is the first refusal that remains.
	Refused string `json:"refused,omitempty"`
	// YAML is Envelope as a part of a configuration file.
	YAML string `json:"-"`
}

// guesser finds the fields of messages by their names and values. It decodes the samples with each
// guess, and keeps one only if nodes refuse no further event.
type guesser struct {
	set      *kinds.Set
	samples  []subscriber.Message
	members  []member
	current  kinds.Envelope
	envelope kinds.Envelope // the best one so far
}

// member is a member of a sample, or of an object in it.
type member struct {
	sample int
	parent string // the path of the object that has it
	path   string // an expression such as event.payload.id
	name   string // the last name, simplified
	value  any
}

// suggest returns nil if the current envelope is the best.
func suggest(set *kinds.Set, current kinds.Envelope, samples []subscriber.Message) *Suggestion {
	g := &guesser{set: set, current: current, samples: samples}
	for i, m := range samples {
		g.addMembers(i, m)
	}
	if len(g.members) == 0 {
		return nil
	}
	g.guess()
	s := &Suggestion{Envelope: map[string]string{}, Samples: len(samples)}
	useful := false
	now := map[string]string{}
	for key := range strictyaml.Keys(&current) {
		now[key.Path] = key.Value.String()
	}
	s.YAML = "kinds:\n  envelope:\n"
	for key := range strictyaml.Keys(&g.envelope) {
		if text := key.Value.String(); text != now[key.Path] {
			s.Envelope[key.Path] = text
			s.YAML += "    " + key.Path + ": " + yamlText(text) + "\n"
			useful = useful || key.Path != "id" && key.Path != "occurred_at"
		}
	}
	if !useful {
		return nil
	}
	applied, _ := g.decode(current)
	then, refused := g.decode(g.envelope)
	s.Applied, s.Then, s.Refused = len(applied), len(then), refused
	return s
}

func yamlText(expression string) string {
	if regexp.MustCompile(`^event[A-Za-z0-9_.]*$`).MatchString(expression) {
		return expression
	}
	return "'" + strings.ReplaceAll(expression, "'", "''") + "'"
}

// decode returns the samples that nodes apply with an envelope, and the first refusal.
func (g *guesser) decode(e kinds.Envelope) (applied []*subscriber.Event, refused string) {
	set, err := g.set.WithEnvelope(e)
	if err != nil {
		return nil, err.Error()
	}
	for _, m := range g.samples {
		event, err := set.Decode(m.Tenant, m.Topic, []byte(m.Payload))
		if err == nil {
			applied = append(applied, event)
		} else if r, ok := errors.AsType[*subscriber.RefusedError](err); ok && refused == "" {
			refused = r.Reason + ": " + r.Detail
		}
	}
	return applied, refused
}

// noFields is the envelope of messages without any field.
type noFields struct{}

func (noFields) Fields([]byte, subscriber.Fields) (f subscriber.Fields, err error) { return f, nil }

func (g *guesser) addMembers(i int, m subscriber.Message) {
	e, err := subscriber.Decode(noFields{}, m.Tenant, m.Topic, []byte(m.Payload))
	if err != nil {
		return
	}
	d := json.NewDecoder(bytes.NewReader(e.Raw))
	d.UseNumber()
	var message map[string]any
	if d.Decode(&message) == nil {
		g.addObject(i, "event", message, 1)
	}
}

// addObject adds the members of an object, down to the third level.
func (g *guesser) addObject(sample int, path string, object map[string]any, level int) {
	const maxLevel = 3
	for name, value := range object {
		below := path + selector(name)
		g.members = append(g.members, member{sample, path, below, simplify(name), value})
		if nested, ok := value.(map[string]any); ok && level < maxLevel {
			g.addObject(sample, below, nested, level+1)
		}
	}
}

// selector returns the end of an expression for a member.
func selector(name string) string {
	if !regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`).MatchString(name) || name == "in" {
		return "[" + strconv.Quote(name) + "]"
	}
	return "." + name
}

// simplify makes tenant_id, tenantId, and Tenant-ID equal.
func simplify(name string) string {
	return strings.ToLower(strings.NewReplacer("_", "", "-", "", ".", "", " ", "").Replace(name))
}

// guess fills the envelope. The data comes first, because an event without a key has no effect.
func (g *guesser) guess() {
	g.envelope = kinds.Envelope{Data: g.data()}
	g.envelope.Previous = cmp.Or(g.current.Previous, g.previous(g.envelope.Data))
	for _, f := range []struct {
		field      func(*kinds.Envelope) *string
		candidates []string
		quality    quality
	}{
		{func(e *kinds.Envelope) *string { return &e.Tenant }, g.tenants(), g.count},
		{func(e *kinds.Envelope) *string { return &e.Version }, g.named("version", "revision", "rev",
			"itemversion", "entityversion", "aggregateversion", "rowversion", "lockversion", "ver"),
			countVersions},
		{func(e *kinds.Envelope) *string { return &e.Source }, g.named("source", "producer", "publisher",
			"sender", "instanceid", "instance", "service", "hostname", "host"), g.count},
		{func(e *kinds.Envelope) *string { return &e.Sequence }, g.named("sequence", "seq",
			"sequencenumber", "sequenceno", "seqno", "offset", "counter"), countSequences},
		{func(e *kinds.Envelope) *string { return &e.Type }, g.named("eventtype", "type", "event",
			"eventname", "messagetype", "detailtype", "kind"), g.count},
		{func(e *kinds.Envelope) *string { return &e.Deleted }, g.deletions(), g.count},
		{func(e *kinds.Envelope) *string { return &e.ID }, g.named("eventid", "id", "messageid", "uuid"),
			g.count},
		{func(e *kinds.Envelope) *string { return &e.OccurredAt }, g.named("occurredat", "time",
			"timestamp", "ts", "tsms", "createdat", "publishedat"), countTimes},
	} {
		g.choose(f.field, f.candidates, f.quality)
	}
	if g.count(g.envelope.Sequence, nil) == 0 {
		g.envelope.Source = g.current.Source // useless without a sequence
	}
}

// quality rates an expression for a field by the events that nodes apply with it. Zero is neutral,
// and a negative number means that no expression is better.
type quality func(expression string, applied []*subscriber.Event) int

// choose sets a field to the best candidate that makes nodes refuse no further event. Without one,
// the field stays as it is configured.
func (g *guesser) choose(field func(*kinds.Envelope) *string, candidates []string, rate quality) {
	chosen, best := *field(&g.current), 0
	without, _ := g.decode(g.envelope)
	if len(without) == 0 {
		candidates = nil // nothing to learn from
	}
	for i, candidate := range append([]string{chosen}, candidates...) {
		trial := g.envelope
		*field(&trial) = candidate
		applied, _ := g.decode(trial)
		q := rate(candidate, applied)
		switch {
		case len(applied) >= len(without) && q > best:
			chosen, best = candidate, q
		case i == 0 && q < 0 && len(without) > 0:
			chosen = ""
		}
	}
	*field(&g.envelope) = chosen
}

func countIf(events []*subscriber.Event, f func(*subscriber.Event) bool) (n int) {
	for _, e := range events {
		if f(e) {
			n++
		}
	}
	return n
}

// count returns the number of samples with a member that the expression names. An expression that
// computes something counts as 1.
func (g *guesser) count(expression string, _ []*subscriber.Event) (n int) {
	for _, m := range g.members {
		if m.path == expression && m.value != nil {
			n++
		}
	}
	if n == 0 && strings.Contains(expression, " ") {
		return 1
	}
	return n
}

// countVersions counts versions. They are useless if they do not rise with the data of an item, or
// if no node can read them. They are the version of the message's format then.
func countVersions(_ string, events []*subscriber.Event) int {
	last := map[string]*subscriber.Event{}
	same := 0
	if len(events) == 0 {
		return -1 // no version is readable
	}
	for _, e := range events {
		if !e.Versioned || len(e.Changes) == 0 {
			continue
		}
		item := e.Tenant + ":" + e.Topic + ":" + e.Changes[0].Key
		if l := last[item]; l != nil && l.Version == e.Version && !bytes.Equal(l.Data, e.Data) {
			same++
		}
		last[item] = e
	}
	if same > 0 {
		return -same
	}
	return countIf(events, func(e *subscriber.Event) bool { return e.Versioned })
}

// countSequences counts sequence numbers, unless nodes would notice a gap.
func countSequences(_ string, events []*subscriber.Event) int {
	var sequences subscriber.Sequences
	now := time.Now()
	for _, e := range events {
		if len(sequences.Take(e, now)) > 0 {
			return 0
		}
		now = now.Add(time.Second) // a missing number does not arrive later
	}
	return countIf(events, func(e *subscriber.Event) bool { return e.Sequenced })
}

func countTimes(_ string, events []*subscriber.Event) int {
	return countIf(events, func(e *subscriber.Event) bool { return !e.OccurredAt.IsZero() })
}

// named returns the paths of members with these names, in the order of the names. Short paths come
// first.
func (g *guesser) named(names ...string) (paths []string) {
	return g.paths(func(m *member) int {
		_, isObject := m.value.(map[string]any)
		if i := slices.Index(names, m.name); !isObject {
			return i
		}
		return -1
	})
}

// paths returns the paths of the members whose rank is not negative, the lowest rank first.
func (g *guesser) paths(rank func(*member) int) (paths []string) {
	ranks := map[string]int{}
	for i := range g.members {
		m := &g.members[i]
		if r := rank(m); r >= 0 && ranks[m.path] == 0 {
			ranks[m.path] = r*10 + strings.Count(m.path, ".")
			paths = append(paths, m.path)
		}
	}
	slices.SortFunc(paths, func(a, b string) int {
		return cmp.Or(cmp.Compare(ranks[a], ranks[b]), cmp.Compare(a, b))
	})
	return paths
}

// tenants returns the members that equal the tenant of the channel in all samples that have them.
// One tenant may be equal by chance, so the name must fit then.
func (g *guesser) tenants() []string {
	differs, tenants := map[string]bool{}, map[string]bool{}
	for _, m := range g.members {
		tenant := g.samples[m.sample].Tenant
		differs[m.path] = differs[m.path] || fmt.Sprint(m.value) != tenant
		tenants[tenant] = true
	}
	return g.paths(func(m *member) int {
		names := []string{"tenant", "org", "account", "customer", "company", "client", "shop"}
		i := slices.IndexFunc(names, func(name string) bool { return strings.Contains(m.name, name) })
		switch {
		case differs[m.path]:
			return -1
		case i < 0 && len(tenants) > 1:
			return len(names)
		}
		return i
	})
}

// data returns the expression for the object that has the key and the value of the item.
func (g *guesser) data() (chosen string) {
	images, _ := g.images()
	candidates := append([]string{g.current.Data}, images...)
	candidates = append(candidates, g.paths(func(m *member) int {
		names := []string{"data", "payload", "body", "detail", "after", "new", "record", "entity", "item"}
		old := []string{"before", "old", "previous", "oldrecord", "oldvalue", "original"}
		if _, isObject := m.value.(map[string]any); !isObject || slices.Contains(old, m.name) {
			return -1
		}
		if i := slices.Index(names, m.name); i >= 0 {
			return i
		}
		return len(names)
	})...)
	candidates = append(candidates, "event")
	for _, candidate := range slices.Clone(candidates) {
		if renamed := g.renamed(candidate); renamed != "" {
			candidates = append(candidates, renamed)
		}
	}
	best := -1
	for _, candidate := range candidates {
		applied, _ := g.decode(kinds.Envelope{Data: candidate})
		values := countIf(applied, func(e *subscriber.Event) bool {
			return len(e.Changes) > 0 && e.Changes[0].Effect == subscriber.Set
		})
		if q := len(applied)*(len(g.samples)+1) + values; q > best {
			chosen, best = candidate, q
		}
	}
	return chosen
}

// images returns expressions for messages with an item before and after the change, as Debezium and
// database triggers send them. After a removal only the first one has the key.
func (g *guesser) images() (data, deleted []string) {
	paths := g.paths(func(*member) int { return 0 })
	for _, names := range [][2]string{{"after", "before"}, {"new", "old"}, {"record", "old_record"}} {
		for _, after := range paths {
			parent, ok := strings.CutSuffix(after, "."+names[0])
			if before := parent + "." + names[1]; ok && slices.Contains(paths, before) {
				data = append(data, after+" != null ? "+after+" : "+before)
				deleted = append(deleted, after+" == null")
			}
		}
	}
	return data, deleted
}

// previous returns the expression for the item before the change, if data is one of the images.
func (g *guesser) previous(data string) string {
	images, _ := g.images()
	for _, image := range images {
		switch _, before, _ := strings.Cut(image, " : "); data {
		case image:
			return before
		case g.renamed(image):
			return g.renamed(before)
		}
	}
	return ""
}

// deletions returns expressions that tell whether an item was removed.
func (g *guesser) deletions() []string {
	all := g.named("deleted", "isdeleted", "removed", "isremoved")
	for _, path := range g.named("op", "operation", "action", "type", "event", "eventtype",
		"kind") {
		var values []string
		for _, m := range g.members {
			if text, ok := m.value.(string); ok && m.path == path && !slices.Contains(values, text) {
				values = append(values, text)
			}
		}
		slices.Sort(values)
		if word := deletionWord(values); word != "" {
			all = append(all, path+" == "+strconv.Quote(word))
		}
	}
	_, deleted := g.images()
	return append(all, deleted...)
}

// deletionWord returns the value that means a removal, also if only other changes were seen.
func deletionWord(values []string) string {
	expected := ""
	for _, value := range values {
		switch strings.ToLower(value) {
		case "d", "delete", "remove", "removed", "destroy", "destroyed":
			return value
		case "c", "r", "u":
			expected = "d"
		case "create", "insert", "update", "upsert":
			expected = "delete"
		}
		if value == strings.ToUpper(value) {
			expected = strings.ToUpper(expected)
		}
	}
	return expected
}
