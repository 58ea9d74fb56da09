package eventcheck

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tenantry/tenantry/subscriber"
)

// Report is the output of events check.
type Report struct {
	Events uint64 `json:"events"`
	Bytes  uint64 `json:"bytes"`
	// Refused counts the refused events of all topics and reasons.
	Refused uint64   `json:"refused"`
	Topics  []*Topic `json:"topics"`
	// Interrupted counts lost connections: events may be missing. Interruptions has the errors of
	// the first ones.
	Interrupted   int      `json:"interrupted"`
	Interruptions []string `json:"interruptions"`
	// Elsewhere has channels of other namespaces, if this one has no event. Namespace is the one with
	// topics of the kinds.
	Elsewhere []string `json:"elsewhere,omitempty"`
	Namespace string   `json:"namespace,omitempty"`
	// Suggestion is missing if the configured envelope is the best.
	Suggestion *Suggestion `json:"suggestion,omitempty"`
}

// report adds verdicts and advice, and puts the worst topics first.
func (s *stats) report() *Report {
	s.addGaps(s.sequences.Overdue(time.Now()))
	r := &Report{
		Events: s.events, Topics: slices.AppendSeq([]*Topic{}, maps.Values(s.topics)),
		Interrupted: s.interrupted, Interruptions: append([]string{}, s.interruptions...),
		Suggestion: suggest(s.set, s.envelope, s.samples),
	}
	if s.events == 0 {
		r.Elsewhere, r.Namespace = s.elsewhere, s.namespace()
	}
	for _, topic := range r.Topics {
		topic.advise(s.judgeRounded(topic))
		r.Bytes += topic.Bytes
		r.Refused += topic.AllRefused()
	}
	order := []string{"refused", "ignored", "improvable", "good"}
	slices.SortFunc(r.Topics, func(a, b *Topic) int {
		return cmp.Or(cmp.Compare(slices.Index(order, a.Verdict), slices.Index(order, b.Verdict)),
			cmp.Compare(a.Topic, b.Topic))
	})
	return r
}

// AllRefused returns the number of refused events.
func (t *Topic) AllRefused() (n uint64) {
	for _, count := range t.Refused {
		n += count
	}
	return n
}

// advise sets Advice and Verdict. Rounded is the number of events whose keys seem rounded.
func (t *Topic) advise(rounded uint64) {
	t.Advice = []string{}
	add := func(n uint64, format string) {
		if n > 0 {
			t.Advice = append(t.Advice, fmt.Sprintf(format, n))
		}
	}
	add(rounded, "%d have a key that may be rounded: "+subscriber.RoundingAdvice)
	for _, reason := range slices.Sorted(maps.Keys(t.Refused)) {
		add(t.Refused[reason], "%d refused as "+reason+consequence(reason)+": "+remedy(reason))
	}
	switch {
	case len(t.Kinds) > 0:
	case t.Topic == swappedTopics:
		add(t.Events, "%d ignored, because the channel names the topic before the tenant: "+
			"publish on {namespace}:{tenant}:{topic}")
	case t.Similar != "":
		add(t.Events, "%d ignored, because no kind has this topic: publish on "+t.Similar+
			", or add the topic to a kind")
	default:
		add(t.Events, "%d ignored, because no kind has this topic: "+
			"correct the name, or add the topic to a kind")
	}
	add(t.Gaps, "%d gaps in a sequence, each a doubt about the tenant: "+
		"raise sequence by one for each event of a source, tenant, and topic, "+
		"and choose a new source when a publisher starts")
	add(t.Provisional, "%d set a value without a version: it stays PROVISIONAL until the origin "+
		"confirms it. add a version that rises with each change and is in the origin's document too")
	add(t.Invalidating, "%d carry no value: the next read waits for the origin. "+
		"add the complete value")
	if t.Provisional < t.Unversioned {
		add(t.Unversioned-t.Provisional, "%d set no value and have no version: "+
			"with a version, nodes reject an older document of the origin")
	}
	add(t.Unsequenced, "%d have no source and sequence: "+
		"with them, the next event reveals a lost one")
	switch {
	case t.AllRefused() > 0:
		t.Verdict = "refused"
	case len(t.Kinds) == 0:
		t.Verdict = "ignored"
	case len(t.Advice) > 0:
		t.Verdict = "improvable"
	default:
		t.Verdict = "good"
	}
}

// consequence describes the effect of a refused event on the nodes.
func consequence(reason string) string {
	if reason == "bad_tenant" {
		return ", received by no node"
	}
	return ", each a doubt about the tenant"
}

// remedy tells the publisher how to avoid a refusal.
func remedy(reason string) string {
	switch reason {
	case "bad_key":
		return "a key has 1 to 512 bytes of text without control characters, and is no rounded number"
	case "bad_tenant":
		return "a tenant has 1 to 64 letters, digits, '.', '_', and '-', spelled as tenants.case says"
	case "foreign_tenant":
		return "set tenantId to the tenant of the channel, or omit it"
	case "malformed":
		return "publish one JSON object in UTF-8, without duplicate fields"
	case "no_key":
		return "name the changed item in data"
	case "oversized":
		return "publish at most 1 MiB; omit the value"
	case "too_deep":
		return "nest at most 64 levels"
	}
	return "the example names the wrong field"
}
