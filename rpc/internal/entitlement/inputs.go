package entitlement

import (
	"errors"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// errNotNeeded marks an input that no verdict rests on.
var errNotNeeded = errors.New("the input is not at hand, and not needed")

const (
	// usualInputs is the number of inputs for a user with three roles and a plan.
	usualInputs = 7
	// fewInputs is the most for which a search beats a map.
	fewInputs = 32
)

// readInput reads one input of a decision.
type readInput func(request.Key) (dispatch.Result, error)

// inputs has the entries that the rules read for a question. Each is read and parsed once, so all
// operations and all sides of a dispute see the same. It is not safe for concurrent use.
type inputs struct {
	service  *Service
	question *Question
	settings decision.Settings
	read     readInput
	// areCopies is set for copies of one moment, whose spans do not matter.
	areCopies bool

	entries []dispatch.Input
	notes   []note              // one for each entry
	places  map[request.Key]int // empty while the entries are few
	next    int                 // the place after the last result of get

	runs  int   // of the rules, so far
	used  []int // the places that the last run has read
	sided []int // the places with two sides that any run has read for the present operation

	decisive []dispatch.Input // inputs whose sides lead to different verdicts
	tears    []tear           // of each yes
}

// note says how the rules read an entry.
type note struct {
	name         decision.Input // in their spelling
	lastRun      int            // that has read it, or 0
	onOriginSide bool           // see [inputs.weighFrom]
	isEarlier    bool           // see [inputs.heldEarlier]
}

// newInputs returns inputs without entries.
func (s *Service) newInputs(q *Question, read readInput) *inputs {
	in, ok := s.idleInputs.Get().(*inputs)
	if !ok {
		in = new(inputs)
	}
	in.service, in.question, in.settings, in.read = s, q, s.settings(), read
	return in
}

// release lets another question use the memory. Allocating it would take as long as deciding.
func (in *inputs) release() {
	idle := &in.service.idleInputs
	clear(in.entries)
	clear(in.notes)
	clear(in.places)
	*in = inputs{entries: in.entries[:0], notes: in.notes[:0], places: in.places, used: in.used[:0]}
	idle.Put(in)
}

// keyOf returns the node's spelling of an input.
func (s *Service) keyOf(q *Question, name decision.Input) request.Key {
	return s.names.Key(q.key(name.Kind, name.Key))
}

// get returns the place of an input. It reads one that is missing.
func (in *inputs) get(name decision.Input) (place int) {
	// Each operation reads the roles in the same order, so most inputs follow the last one.
	if place = in.next; place >= len(in.notes) || in.notes[place].name != name {
		k := in.service.keyOf(in.question, name)
		if place = in.find(k); place < 0 {
			place = in.add(name, k)
			in.fetch(name, &in.entries[place])
		}
	}
	in.next = place + 1
	return place
}

// entry is get for the entry itself, which lasts until the next one is added.
func (in *inputs) entry(name decision.Input) *dispatch.Input {
	place := in.get(name)
	return &in.entries[place]
}

// find returns the place of an entry, or -1.
func (in *inputs) find(k request.Key) int {
	if len(in.entries) > fewInputs {
		if place, ok := in.places[k]; ok {
			return place
		}
		return -1
	}
	for place := range in.entries {
		if other := &in.entries[place].Key; other.Key == k.Key && other.Kind == k.Kind {
			return place
		}
	}
	return -1
}

// add returns the place of a new entry, which has only its key.
func (in *inputs) add(name decision.Input, k request.Key) (place int) {
	place = len(in.entries)
	in.entries = append(in.entries, dispatch.Input{Key: k})
	in.notes = append(in.notes, note{name: name})
	if len(in.entries) > fewInputs {
		if in.places == nil {
			in.places = make(map[request.Key]int)
		}
		for i := len(in.places); i <= place; i++ {
			in.places[in.entries[i].Key] = i
		}
	}
	return place
}

// fetch reads an entry, and parses both of its sides unless they come from memory. An invalid name
// of a role is a mistake in the user's status.
func (in *inputs) fetch(name decision.Input, e *dispatch.Input) {
	q, kind := in.question, name.Kind
	if kind == decision.KindRole && decision.KeyProblem(name.Key) != "" {
		e.Err = request.InvalidValue(q.key(decision.KindUserStatus, q.User), "roles")
		return
	}
	e.Result, e.Err = in.read(e.Key)
	e.Parsed = parse(kind, e.Value, e.Parsed)
	e.Origin = withParsed(kind, e.Origin)
}

// parse returns the parsed form of a value, which may have come with it. It is empty without one.
func parse(kind string, value []byte, parsed string) string {
	if parsed != "" || len(value) == 0 {
		return parsed
	}
	return string(decision.Parse(kind, value))
}

// withParsed returns a side with its parsed form. The side may be nil.
func withParsed(kind string, side *cache.Side) *cache.Side {
	if side == nil {
		return nil
	}
	own := *side // other requests may share it
	own.Parsed = parse(kind, side.Value, side.Parsed)
	return &own
}
