package duty

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
)

// TestCases replays the files in testdata. An empty line begins another case: a live tenant that is
// not verified, on a proven bus, without leaders or lists. The other lines are comments, or
//
//	TIME STEP [-> DECISION]
//
// These steps replace the facts of their subject:
//
//	tenant subscribing|loading|live|draining [confirmed denied verified arriving standby]
//	bus    proven|lost|subscribing [replicated]
//	owners [up|busless]...         the owners before this node, as gossip shows them
//	list   KIND missing|doubtful|current [due=TIME spare unread]
//	       [fetching direct failing absent queried]
//
// These steps are events:
//
//	ask leader|holders             a question leaves, for the lists that have this action
//	got pending|no-answer|no-more  it ends; with no-more, the others have given all they have
//	task                           another task begins
//	answer KIND... [renewal]       another owner asks, and the decision is the reply
func TestCases(t *testing.T) {
	files, _ := filepath.Glob("testdata/*.txt")
	if len(files) == 0 {
		t.Fatal("no cases")
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		node := newOwner()
		for n, line := range strings.Split(string(text), "\n") {
			step, want, isChecked := strings.Cut(line, " -> ")
			switch fields := strings.Fields(step); {
			case len(fields) == 0:
				node = newOwner()
			case fields[0] != "#":
				got := node.replay(t, fields)
				if isChecked && got != want {
					t.Errorf("%s:%d: got %q, want %q", file, n+1, got, want)
				}
			}
		}
	}
}

// begin is the time 0s of a case.
const begin = time.Hour

// owner is the node of a case.
type owner struct {
	Snapshot

	earlier                           []string
	stateSince, progressAt, liveSince time.Duration
	askedFor                          []List
	askedOn                           Snapshot
}

func newOwner() *owner {
	return &owner{Snapshot: Snapshot{
		Tenant: Tenant{State: Live}, Bus: Bus{Proven: true}, Attempts: make(Attempts),
	}}
}

func (o *owner) replay(t *testing.T, fields []string) (decision string) {
	w := &words{t, slices.Clone(fields[2:])}
	o.Now = w.time(fields[0])
	var requests map[string]Request
	switch fields[1] {
	case "tenant":
		o.setTenant(w)
	case "bus":
		o.setBus(w)
	case "owners":
		o.earlier = w.rest()
	case "list":
		o.setList(w)
	case "ask":
		o.update()
		action := []Action{AskLeader, Import}[w.oneOf("leader", "holders")]
		o.askedFor = listsTo(&o.Snapshot, action)
		o.askedOn = o.Snapshot
		if len(o.askedFor) == 0 {
			t.Fatalf("%q: no list has this action", fields)
		}
	case "got":
		o.Attempts.Record(&o.askedOn, o.askedFor, Result(w.oneOf("pending", "no-answer", "no-more")))
	case "task":
		clear(o.Attempts)
	case "answer":
		requests = make(map[string]Request)
		request := Request{Renewal: w.take("renewal")}
		for _, kind := range w.rest() {
			requests[kind] = request
		}
	default:
		t.Fatalf("unknown step %q", fields)
	}
	if len(w.left) > 0 {
		t.Fatalf("%q: unknown words %q", fields, w.left)
	}
	o.update()
	if requests != nil {
		return describeReply(Answer(&o.Snapshot, requests))
	}
	return describePlan(&o.Snapshot)
}

func (o *owner) setTenant(w *words) {
	o.stateSince = o.Now
	o.Tenant = Tenant{
		State:     State(w.oneOf("subscribing", "loading", "live", "draining")),
		Confirmed: w.take("confirmed"),
		Denied:    w.take("denied"),
		Verified:  w.take("verified"),
		Arriving:  w.take("arriving"),
		Standby:   w.take("standby"),
	}
}

func (o *owner) setBus(w *words) {
	o.Bus = Bus{
		Proven:     w.oneOf("proven", "lost", "subscribing") == 0,
		Replicated: w.take("replicated"),
	}
	if o.Bus.Proven {
		o.liveSince = o.Now
	} else {
		o.progressAt = o.Now
	}
}

func (o *owner) setList(w *words) {
	name := w.left[0]
	w.take(name)
	i := slices.IndexFunc(o.Lists, func(l List) bool { return l.Kind.Name == name })
	if i < 0 {
		i = len(o.Lists)
		isQueried := w.take("queried")
		kind := &cache.Kind{Name: name, TTL: time.Hour, Relayed: isQueried, NoLag: isQueried}
		o.Lists = append(o.Lists, List{Kind: kind})
	}
	refreshAt := begin + 40*time.Minute
	s := []cache.ListState{
		{}, {ReadAt: 1}, {ReadAt: 1, Current: true, DueAt: refreshAt},
	}[w.oneOf("missing", "doubtful", "current")]
	s.Fetching = w.take("fetching")
	s.Direct = w.take("direct")
	switch {
	case w.take("unread"):
		s.DueAt = refreshAt
	case w.take("spare"):
		s.Interest = cache.NodeInterest
	default:
		s.Interest = cache.TenantInterest
	}
	for _, word := range slices.Clone(w.left) {
		if at, ok := strings.CutPrefix(word, "due="); ok {
			w.take(word)
			s.DueAt = w.time(at)
		}
	}
	if w.take("failing") {
		s.Err = cache.ErrOverflow
		s.Failures = 1
		s.RetryAt = s.DueAt
	}
	if w.take("absent") {
		s.Err = cache.ErrAbsent
	}
	o.Lists[i].ListState = s
}

// update derives the facts that change with time.
func (o *owner) update() {
	o.Tenant.InState = o.Now - o.stateSince
	o.Bus.Stalled = o.Now - o.progressAt
	if o.Bus.Proven {
		o.Bus.LiveFor = o.Now - o.liveSince
	}
	o.Leaders = 0
	for _, state := range o.earlier {
		if o.Bus.MayFollow(state == "up") {
			o.Leaders++
		}
	}
}

func listsTo(s *Snapshot, a Action) []List {
	plan := Decide(s)
	return plan.Select(s.Lists, a)
}

// describePlan names the action of each list, and then the changes to the tenant.
func describePlan(s *Snapshot) string {
	p := Decide(s)
	names := [...]string{"rest", "wait for the bus", "ask the leader", "import", "read"}
	var actions []string
	for _, a := range p.Actions {
		actions = append(actions, names[a])
	}
	text := cmp.Or(strings.Join(actions, ", "), "no lists")
	if p.Handoff {
		text += "; handoff"
	}
	if p.Loaded && s.Tenant.State == Loading {
		text += "; live"
	}
	if p.Verify {
		text += "; verified"
	}
	return text
}

func describeReply(r Reply) string {
	var parts []string
	if r.Refused {
		parts = append(parts, "refused")
	}
	for _, kind := range r.Ready {
		parts = append(parts, kind+" ready")
	}
	if r.Loading {
		parts = append(parts, "loading")
	}
	if r.Hold {
		parts = append(parts, "hold")
	}
	return cmp.Or(strings.Join(parts, ", "), "nothing")
}

// words are the words of a step that have not been read yet.
type words struct {
	t    *testing.T
	left []string
}

// take removes a word, and reports whether it was there.
func (w *words) take(word string) bool {
	before := len(w.left)
	w.left = slices.DeleteFunc(w.left, func(other string) bool { return other == word })
	return len(w.left) < before
}

func (w *words) oneOf(choices ...string) int {
	i := slices.IndexFunc(choices, w.take)
	if i < 0 {
		w.t.Fatalf("%q lacks one of %q", w.left, choices)
	}
	return i
}

func (w *words) rest() []string {
	all := w.left
	w.left = nil
	return all
}

func (w *words) time(text string) time.Duration {
	after, err := time.ParseDuration(text)
	if err != nil {
		w.t.Fatal(err)
	}
	return begin + after
}
