package publish

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/typed"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/subscriber"
)

// Members are added to each event, unless they are nil.
type Members struct {
	ID, Source *string
	Version    *uint64
	// Sequence is the number of the first event. Each further event gets the next one.
	Sequence *uint64
}

// Event is an event with its place in the input.
type Event struct {
	// Payload has the added members.
	Payload []byte

	file string
	line int
	text []byte // as in the input
}

// Split returns the events in the data of a file: one, or with lines one for each line that is not
// blank.
func Split(file string, data []byte, lines bool, m *Members) (events []Event) {
	texts := [][]byte{data}
	if lines {
		texts = bytes.Split(data, []byte("\n"))
	}
	for i, text := range texts {
		if !lines || len(bytes.TrimSpace(text)) > 0 {
			events = append(events, Event{m.addTo(text, uint64(len(events))), file, i + 1, text})
		}
	}
	return events
}

// Check judges events as nodes do. One bad event is an error for all, so that the command
// publishes everything or nothing. If the kinds of the nodes are only assumed, their verdict is a
// warning.
func Check(k *config.Kinds, assumed bool, tenant, topic string,
	events []Event) (warning string, err error) {
	set, err := k.Set()
	if err != nil {
		return "", err
	}
	if !subscriber.IsTenant(tenant) {
		return "", fmt.Errorf("%q: %w", tenant, subscriber.ErrChannel)
	}
	for _, event := range events {
		switch e, err := set.Decode(tenant, topic, event.Payload); {
		case err == nil:
		case e != nil && len(set.ForTopic(topic)) == 0:
			warning = fmt.Sprintf("unknown topic %q; the kinds follow only %s", topic,
				strings.Join(set.Topics(), ", "))
		case e != nil && assumed:
			warning = fmt.Sprintf("nodes with the default kinds would refuse it: %v; "+
				"pass --config to hold such events back", err)
		default:
			err = cmp.Or(typed.CheckJSON(event.file, event.line, event.text),
				fmt.Errorf("%w (%s:%d)", err, event.file, event.line))
			return "", fmt.Errorf("not published, because nodes would refuse it: %w", err)
		}
	}
	return warning, nil
}

// Check refuses the members that the nodes do not read.
func (m *Members) Check(names kinds.Envelope) error {
	defaults := kinds.DefaultEnvelope()
	for _, one := range []struct {
		given                  bool
		flag, member, standard string
	}{
		{m.ID != nil, "event-id", names.ID, defaults.ID},
		{m.Version != nil, "version", names.Version, defaults.Version},
		{m.Source != nil, "source", names.Source, defaults.Source},
		{m.Sequence != nil, "sequence", names.Sequence, defaults.Sequence},
	} {
		if one.given && one.member != one.standard {
			return fmt.Errorf("--%s adds %s, but kinds.envelope names %q; write that into the event",
				one.flag, one.standard, one.member)
		}
	}
	return nil
}

// addTo adds the members to the text of the i-th event. It does not look for
// duplicates or check the type: nodes refuse such an event, and so does [Check]. Of two IDs,
// nodes use the last one, which is the added one.
func (m *Members) addTo(event []byte, i uint64) []byte {
	var added []byte
	add := func(name string, value any) {
		text, _ := json.Marshal(value)
		added = fmt.Appendf(added, ",%q:%s", name, text)
	}
	if m.ID != nil {
		add("eventId", *m.ID)
	}
	if m.Version != nil {
		add("version", *m.Version)
	}
	if m.Source != nil {
		add("source", *m.Source)
	}
	if m.Sequence != nil {
		add("sequence", *m.Sequence+i)
	}
	text := bytes.TrimSpace(event)
	if added == nil || len(text) < 2 || text[0] != '{' {
		return event
	}
	members, closed := bytes.CutSuffix(text[1:], []byte("}"))
	if !closed {
		return event
	}
	if len(bytes.TrimSpace(members)) == 0 {
		added = added[1:] // the comma
	}
	return slices.Concat([]byte("{"), members, added, []byte("}"))
}
