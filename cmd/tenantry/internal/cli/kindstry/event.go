package kindstry

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/typed"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/subscriber"
)

// Apply applies the event of a file to the kinds of a topic. Without a topic, it tries all.
func (t *Trial) Apply(topic, file string, text []byte) {
	data := bytes.Trim(text, " \t\r\n")
	steps, err := t.eventSteps(topic, data)
	if err != nil {
		t.steps = append(t.steps, Step{
			Step: "event", Came: string(data),
			Problem: fmt.Sprintf("no kind can use the event: %v",
				cmp.Or(typed.CheckJSON(file, 1, text), err)),
		})
	}
	for _, step := range steps {
		if err == nil && step.Came == "" { // the event is about other kinds
			step.Kept, step.Note, step.Problem, step.Place = "nothing", step.Wrong(), "", ""
		}
		t.steps = append(t.steps, step)
	}
}

var errNoKey = errors.New("it has the key of none")

// eventSteps returns a step for each kind of the event's topics. It returns an error if the event
// changes none of them.
func (t *Trial) eventSteps(only string, data []byte) (steps []Step, unused error) {
	topics := t.set.Topics()
	if only != "" {
		topics = []string{only}
	}
	used, tried := false, make(map[string]bool) // kinds, because a topic has aliases
	for _, topic := range topics {
		e, err := t.set.Decode(t.tenant, topic, data)
		if e == nil {
			unused = err
			continue
		}
		if err != nil {
			unused = errNoKey
		}
		used = used || err == nil
		for _, k := range t.set.ForTopic(topic) {
			if !tried[k.Name()] {
				tried[k.Name()] = true
				steps = append(steps, t.eventStep(k, e))
			}
		}
		if len(t.set.ForTopic(topic)) == 0 {
			unused = err
		}
	}
	if used {
		unused = nil
	}
	return steps, unused
}

// eventStep shows what an event does to a kind. Came is empty if it does nothing.
func (t *Trial) eventStep(k *kinds.Kind, e *subscriber.Event) Step {
	key, err := t.set.Unmet(k, e)
	i := slices.IndexFunc(e.Changes, func(c subscriber.Change) bool { return c.Kind == k.Name() })
	if i < 0 {
		step := Step{Kind: k.Name(), Step: "event", Problem: "the event changes nothing"}
		if err != nil {
			step.Problem, step.Place = err.Error(), k.Place(key)
		}
		return step
	}
	c := &e.Changes[i]
	step := Step{Kind: c.Kind, Step: "event " + c.Key, Came: string(e.Raw)}
	switch c.Effect {
	case subscriber.Set:
		step.Kept = keptText(&cache.Document{
			Value: c.Value, Version: e.Version, Versioned: e.Versioned,
		})
	case subscriber.Remove:
		step.Kept = "nothing: the item is deleted"
	default:
		step.Kept = "nothing: the next read asks the origin"
	}
	if c.Rounding == subscriber.LooksRounded {
		step.Note = "a node refuses this key unless it holds it, because it may be rounded; " +
			subscriber.RoundingAdvice
	}
	switch {
	case err == nil:
	case key == "event.sets", errors.Is(err, kinds.ErrRoundedValue):
		step.Note = fmt.Sprintf("%s: %v", k.Place(key), err)
	default:
		step.Problem, step.Place = fmt.Sprintf("the event's value: %v", err), k.Place(key)
	}
	return step
}
