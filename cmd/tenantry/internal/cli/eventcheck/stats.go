package eventcheck

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/subscriber"
)

// Limits of a stats, so that publishers cannot fill the memory.
const (
	// maxTopics is the number of topics that no kind has and that get a row of their own.
	maxTopics = 1000
	// maxExample bounds each text of an example, in bytes.
	maxExample = 160
	// maxSamples is the number of events of a topic from which suggest learns, and maxSample their
	// size in bytes.
	maxSamples, maxSample = 20, 8 << 10
)

// Rows that do not stand for one topic.
const (
	otherTopics   = "(others)"       // all topics beyond maxTopics
	swappedTopics = "(topic:tenant)" // the channel names the topic before the tenant
)

// stats counts events by topic. Its size does not depend on the number of events: it keeps
// one example for each problem of a topic.
type stats struct {
	set           *kinds.Set
	envelope      kinds.Envelope
	samples       []subscriber.Message
	elsewhere     []string // channels of other namespaces
	topics        map[string]*Topic
	rounded       map[*Topic]*roundedKeys
	sequences     subscriber.Sequences
	events        uint64
	interruptions []string
	interrupted   int
}

// Topic is a row of the report. One event may count in several columns.
type Topic struct {
	Topic string   `json:"topic"`
	Kinds []string `json:"kinds"` // empty: no kind has the topic
	// Verdict is refused, ignored, improvable, or good.
	Verdict string `json:"verdict"`
	Events  uint64 `json:"events"`
	Bytes   uint64 `json:"bytes"`
	// Refused counts refused events by reason.
	Refused map[string]uint64 `json:"refused"`
	// Provisional counts events that set a value without a version.
	Provisional uint64 `json:"provisional"`
	// Invalidating counts events without a value, although their kind accepts one.
	Invalidating uint64 `json:"invalidating"`
	Unversioned  uint64 `json:"unversioned"`
	// Unsequenced counts events without a source or a sequence number.
	Unsequenced uint64 `json:"unsequenced"`
	// Gaps counts sequence numbers that jumped or fell. Each raises a doubt.
	Gaps     uint64    `json:"gaps"`
	Advice   []string  `json:"advice"`
	Examples []Example `json:"examples"`

	// Similar is a topic of the kinds with nearly this name.
	Similar string `json:"similar,omitempty"`
}

// Example is the first event with a problem.
type Example struct {
	Problem string `json:"problem"`
	Channel string `json:"channel"`
	Detail  string `json:"detail,omitempty"`
	Message string `json:"message"`
}

func newStats(set *kinds.Set, envelope kinds.Envelope) *stats {
	return &stats{
		set: set, envelope: envelope, topics: make(map[string]*Topic),
		rounded: make(map[*Topic]*roundedKeys),
	}
}

// add counts one message.
func (s *stats) add(m subscriber.Message, now time.Time) {
	s.events++
	row := s.row(m)
	row.Events++
	row.Bytes += uint64(len(m.Payload))
	s.addGaps(s.sequences.Overdue(now))
	if len(row.Kinds) == 0 {
		row.addExample("ignored", m, "")
		return
	}
	if row.Events <= maxSamples && len(m.Payload) <= maxSample {
		s.samples = append(s.samples, m)
	}
	e, err := s.set.Decode(m.Tenant, m.Topic, []byte(m.Payload))
	if refused, ok := errors.AsType[*subscriber.RefusedError](err); ok {
		row.Refused[refused.Reason]++
		row.addExample(refused.Reason, m, refused.Detail)
		return
	}
	row.accept(m, e, s.set)
	s.addRounded(row, m, e)
	s.addGaps(s.sequences.Take(e, now))
}

// row returns the row of a message's topic.
func (s *stats) row(m subscriber.Message) *Topic {
	topic := m.Topic
	if len(s.set.ForTopic(topic)) == 0 && len(s.set.ForTopic(m.Tenant)) > 0 {
		topic = swappedTopics
	}
	if row := s.topics[topic]; row != nil {
		return row
	}
	followers := s.set.ForTopic(topic)
	if len(s.topics) >= maxTopics && len(followers) == 0 {
		if row := s.topics[otherTopics]; row != nil {
			return row
		}
		topic = otherTopics
	}
	row := &Topic{
		Topic: shorten(cmp.Or(topic, "(none)")), Kinds: []string{}, Refused: make(map[string]uint64),
	}
	for _, k := range followers {
		row.Kinds = append(row.Kinds, k.Name())
	}
	for _, known := range s.set.Topics() {
		if len(followers) == 0 && singular(known) == singular(topic) {
			row.Similar = known
		}
	}
	s.topics[strings.Clone(topic)] = row
	return row
}

// singular makes Role and roles equal.
func singular(topic string) string { return strings.TrimSuffix(simplify(topic), "s") }

// addElsewhere records a channel of another namespace. It returns false if the own one has events.
func (s *stats) addElsewhere(channel string) bool {
	const most = 5
	channel = shorten(channel)
	if len(s.elsewhere) < most && !slices.Contains(s.elsewhere, channel) &&
		!strings.Contains(channel, ":~") { // the beats of nodes
		s.elsewhere = append(s.elsewhere, channel)
	}
	return s.events == 0
}

// namespace returns the first part of a channel elsewhere that ends in a tenant and a known topic.
func (s *stats) namespace() string {
	for _, channel := range s.elsewhere {
		parts := strings.Split(channel, ":")
		n := len(parts)
		if n >= 3 && len(s.set.ForTopic(parts[n-1])) > 0 && subscriber.IsTenant(parts[n-2]) {
			return strings.Join(parts[:n-2], ":")
		}
	}
	return ""
}

func (s *stats) addGaps(doubted []subscriber.Message) {
	for _, m := range doubted {
		if row := s.topics[m.Topic]; row != nil {
			row.Gaps++
		}
	}
}

// addInterruption counts a lost connection. Events are missed until the next one.
func (s *stats) addInterruption(err error) {
	s.sequences.Forget()
	if s.interrupted++; len(s.interruptions) < 5 {
		s.interruptions = append(s.interruptions, shorten(err.Error()))
	}
}

// accept counts an event that nodes apply.
func (t *Topic) accept(m subscriber.Message, e *subscriber.Event, set *kinds.Set) {
	if !e.Versioned {
		t.Unversioned++
		t.addExample("no version", m, "")
	}
	if !e.Sequenced {
		t.Unsequenced++
		t.addExample("no sequence", m, "")
	}
	provisional, invalidating := false, false
	for _, c := range e.Changes {
		k := set.Kind(c.Kind)
		provisional = provisional || c.Effect == subscriber.Set && !e.Versioned &&
			k.Cache().ConfirmAfter > 0
		invalidating = invalidating || c.Effect == subscriber.Invalidate && k.HasEventValue() &&
			!e.NamesRemoval()
	}
	if provisional {
		t.Provisional++
		t.addExample("provisional", m, "")
	}
	if invalidating {
		t.Invalidating++
		t.addExample("no value", m, roundedValue(e, set))
	}
}

// addExample keeps the first event of each problem.
func (t *Topic) addExample(problem string, m subscriber.Message, detail string) {
	if slices.ContainsFunc(t.Examples, func(e Example) bool { return e.Problem == problem }) {
		return
	}
	t.Examples = append(t.Examples, Example{
		problem, shorten(m.Channel), shorten(detail), shorten(m.Payload),
	})
}

// shorten returns a copy of at most maxExample bytes.
func shorten(s string) string {
	if len(s) > maxExample {
		return strings.ToValidUTF8(s[:maxExample], "") + "…"
	}
	return strings.Clone(s)
}
