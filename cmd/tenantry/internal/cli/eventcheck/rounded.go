package eventcheck

import (
	"errors"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/subscriber"
)

// roundedKeys counts the events of a topic whose keys are spelled like rounded IDs. Unlike a node,
// the check holds no keys. It goes by their share: one exact ID in 200 has that spelling, and each
// rounded one.
type roundedKeys struct {
	long    uint64 // events whose key is long enough to be rounded
	alike   uint64 // those with such a spelling
	refused uint64 // those that a node refuses unless it holds the key
	example Example
}

// addRounded counts an event that the kinds accept.
func (s *stats) addRounded(t *Topic, m subscriber.Message, e *subscriber.Event) {
	if len(e.Changes) == 0 || len(e.Changes[0].Key) < len("9007199254740992") {
		return
	}
	if s.rounded[t] == nil {
		s.rounded[t] = new(roundedKeys)
	}
	r := s.rounded[t]
	r.long++
	c := &e.Changes[0]
	if c.Rounding == subscriber.LooksRounded {
		r.refused++
	} else if !kinds.HasRoundedSpelling(c.Key) {
		return
	}
	r.alike++
	if r.alike == 1 {
		r.example = Example{
			"rounded key", shorten(m.Channel), shorten("the key " + c.Key + " may be rounded"),
			shorten(m.Payload),
		}
	}
}

// judgeRounded returns the number of events whose keys seem rounded, and counts those that a node
// would refuse. Call it once, after the last event.
func (s *stats) judgeRounded(t *Topic) uint64 {
	r := s.rounded[t]
	if r == nil || r.alike*2 <= r.long {
		return 0
	}
	if r.refused > 0 {
		t.Refused["bad_key"] += r.refused
	}
	t.Examples = append(t.Examples, r.example)
	return r.alike
}

// roundedValue returns the reason if an event sets no value because an ID may be rounded, or "".
func roundedValue(e *subscriber.Event, set *kinds.Set) string {
	for _, c := range e.Changes {
		if _, err := set.Unmet(set.Kind(c.Kind), e); errors.Is(err, kinds.ErrRoundedValue) {
			return err.Error()
		}
	}
	return ""
}
