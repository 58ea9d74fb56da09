package rpc_test

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/client"
)

// TestBetterAnswer runs the cases in testdata/better, which say how a node chooses between its own
// outcome and the other owners' (C18). Each line is a comment, or
//
//	REQUEST: THIS NODE | OWNER A [| OWNER B]... -> RESULT
//
// The request is about Ann's status. It is a read, a batch of reads, a decision, or a batch of
// two decisions ("decisions"), and may be current. A "late" one follows 300 others, which may have
// used up a budget. The other inputs are fresh on all nodes. A decision accepts a stale yes.
//
// This node has a role:
//
//	forwarder  is no owner
//	holder     is no owner, but still has the tenant
//	owner      is an owner
//	follower   is an owner, and A reads the tenant's lists
//
// Each node has one of these for Ann, who is active unless the word "no" follows:
//
//	fresh      the origin's answer
//	event      a provisional value from an event
//	dispute    the same, but the origin shows the opposite
//	grace      a provisional stand-in, because the origin fails
//	stale      a stale stand-in
//	lagging    a stale value from an origin that works
//	cold       no value, and the origin fails
//	changed    the same, and the node knows of a change
//	behind     no value, because the origin lags behind an event
//	refused    no value, because the tenant has too many origin reads
//	dead       the node does not answer
//
// Further words describe a node:
//
//	after 1s   its outcome takes this long
//	contested  her role is in a dispute that changes no verdict
//	writer     Ann may write, and not read
//	partial    with "no", she has a second role, which no node can read
//	v1, v2, v3 the version of its value, or the highest one that it knows of
//	recent     it has just had an event for Ann
//	knows      it knows that a value from before the outage is old
//	hears      it has missed no event; otherwise it has lost Redis a minute ago
//	heard      its stand-in is from an event of ten seconds ago
//	old        the change that it knows of is an hour old
//	congested  its reads queue for the origin
//	unmarked   it does not say that its value stands in, as in a dispute
//	0.8        it runs that release, whose rules are older
//	ancient    it is older than that
//
// The result is a level with "yes" or "no" and the node that it names, or the reason of an error.
// A node that decides names the last other node that gave it an input. A batch of decisions adds
// "and writes" if its second answer is yes. "after" gives the wait, if there is one.
func TestBetterAnswer(t *testing.T) {
	files, _ := filepath.Glob("testdata/better/*.txt")
	if len(files) == 0 {
		t.Fatal("no cases")
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for n, line := range strings.Split(string(text), "\n") {
			if line == "" || strings.HasPrefix(line, "#") {
				continue
			}
			given, want, _ := strings.Cut(line, " -> ")
			if got := runCase(t, given); got != want {
				t.Errorf("%s:%d: got %q, want %q", file, n+1, got, want)
			}
		}
	}
}

// runCase returns the result of a case.
func runCase(t *testing.T, given string) (result string) {
	t.Helper()
	request, cluster, _ := strings.Cut(given, ":")
	var nodes []*scriptedNode
	for words := range strings.SplitSeq(cluster, "|") {
		nodes = append(nodes, newScriptedNode(t, strings.Fields(words)))
	}
	script := func(name string, c *rpc.Config) {
		n := nodes[name[1]-'1']
		n.Node = c.Node
		c.Node = n
	}
	bubbleWith(t, len(nodes), script, func(t *testing.T, ms *members) {
		for i, m := range ms.all {
			m.node.Set("acme", "role", "reader", fresh(`{"permissions":["docs.read"]}`))
			m.node.Set("acme", "role", "writer", fresh(`{"permissions":["docs.write"]}`))
			m.node.Fail("acme", "role", "lost", &cache.FaultError{Reason: "cold"})
			switch n := nodes[i]; {
			case n.is("dead"):
				m.Kill()
			case n.is("contested"):
				role := fresh(`{"permissions":["docs.read"]}`)
				role.State = cache.Provisional
				role.Origin = &cache.Side{Value: []byte(`{"permissions":["docs.read","other"]}`)}
				m.node.Set("acme", "role", "reader", role)
			case n.is("0.8"):
				ms.withOlderRules(m)
			case n.is("ancient"):
				ms.makeTooOld(m)
			}
		}
		for i := 0; i < 300 && strings.HasPrefix(request, "late"); i++ {
			ms.all[0].askAboutAnn(t.Context(), strings.Fields(request))
		}
		began := time.Now()
		result = ms.all[0].askAboutAnn(t.Context(), strings.Fields(request))
		if took := time.Since(began).Round(100 * time.Millisecond); took > 0 {
			result += fmt.Sprint(" after ", took.Seconds(), "s")
		}
		for _, n := range nodes {
			time.Sleep(n.delay) // an origin read outlives its caller
		}
	})
	return result
}

// askAboutAnn sends the request of a case, and describes the result.
func (m *member) askAboutAnn(ctx context.Context, words []string) string {
	current := words[0] == "current"
	switch words[len(words)-1] {
	case "read":
		res, err := m.cache().Get(ctx, &tenantryv1.GetRequest{
			Tenant: "acme", Kind: "user-status", Key: "ann", Current: current,
		})
		return describeResult(isActive(res.GetValue()), res.GetFreshness(), err)
	case "batch":
		res, err := m.cache().BatchGet(ctx, &tenantryv1.BatchGetRequest{
			Tenant: "acme", Current: current,
			Items: []*tenantryv1.BatchGetItem{{Kind: "user-status", Key: "ann"}},
		})
		if err != nil {
			return describeResult(false, nil, err)
		}
		item := res.GetResults()[0]
		if e := item.GetError(); e != nil {
			return e.GetReason()
		}
		item.Freshness.Node = cmp.Or(item.GetFreshness().GetNode(), res.GetNode())
		return describeResult(isActive(item.GetValue()), item.GetFreshness(), nil)
	case "decision":
		res, err := m.entitlement().Authorize(ctx, &tenantryv1.AuthorizeRequest{
			Tenant: "acme", Operation: "docs.read", UserId: "ann", SkipCredits: true, Current: current,
			AcceptStale: durationpb.New(time.Hour),
		})
		return describeResult(res.GetAllowed(), res.GetFreshness(), err)
	case "decisions":
		decisions := tenantryv1connect.NewDecisionServiceClient(m.http, m.url)
		res, err := decisions.AuthorizeMany(ctx, &tenantryv1.AuthorizeManyRequest{
			Tenant: "acme", Operations: []string{"docs.read", "docs.write"}, UserId: "ann",
			SkipCredits: true, Current: current, AcceptStale: durationpb.New(time.Hour),
		})
		if err != nil {
			return describeResult(false, nil, err)
		}
		if len(res.GetResults()) != 2 {
			return "a wrong number of results"
		}
		res.Freshness.Node = "" // each input may come from another node
		result := describeResult(res.GetResults()[0].GetAllowed(), res.GetFreshness(), nil)
		if res.GetResults()[1].GetAllowed() {
			result += " and writes"
		}
		return result
	}
	return "an unknown request"
}

func isActive(status []byte) bool { return strings.Contains(string(status), "active") }

func describeResult(isYes bool, f *tenantryv1.Freshness, err error) string {
	if err != nil {
		return client.Reason(err)
	}
	verdict := map[bool]string{true: " yes", false: " no"}[isYes]
	names := map[string]string{"n1": " from here", "n2": " from A", "n3": " from B", "n4": " from C"}
	return strings.ToLower(f.GetState().String()) + verdict + names[f.GetNode()]
}

// scriptedNode is a node of a case.
type scriptedNode struct {
	rpc.Node

	words  []string
	answer cache.Answer
	err    error
	delay  time.Duration
}

func newScriptedNode(t *testing.T, words []string) *scriptedNode {
	t.Helper()
	n := &scriptedNode{words: words}
	value := []byte(`{"status":"active","roles":["reader"]}`)
	opposite := []byte(`{"status":"suspended","roles":["reader"]}`)
	if n.is("writer") {
		value = []byte(`{"status":"active","roles":["writer"]}`)
	}
	if n.is("partial") {
		opposite = []byte(`{"status":"suspended","roles":["reader","lost"]}`)
	}
	if n.is("no") {
		value, opposite = opposite, value
	}
	a := &n.answer
	a.Value = value
	a.Source = cache.SourceOrigin
	for i, word := range words {
		switch word {
		case "event", "dispute":
			a.State = cache.Provisional
			a.Source = cache.SourceEvent
		case "grace":
			a.State = cache.Provisional
			a.StandsIn = !n.is("unmarked")
		case "stale":
			a.State = cache.Stale
			a.StandsIn = !n.is("unmarked")
		case "lagging":
			a.State = cache.Stale
		case "cold", "changed":
			fault := &cache.FaultError{Reason: word}
			err := &cache.UnavailableError{Err: fault, KnowsChange: word == "changed"}
			if n.is("old") {
				err.ChangeAge = time.Hour
			}
			n.err = err
		case "behind":
			n.err = cache.ErrBehind
		case "refused":
			n.err = &cache.FaultError{Reason: "tenant_reads"}
		case "v1", "v2", "v3":
			a.Version = uint64(word[1] - '0')
			a.Versioned = true
		case "after":
			n.delay, _ = time.ParseDuration(words[i+1])
		case "forwarder", "holder", "owner", "follower", "fresh", "dead", "no", "recent", "knows",
			"hears", "heard", "old", "congested", "unmarked", "0.8", "ancient", "writer", "partial",
			"contested", n.delay.String():
		default:
			t.Fatalf("unknown word %q in %q", word, words)
		}
	}
	switch {
	case !a.StandsIn:
	case n.is("hears"):
		a.Silence = time.Nanosecond
	default:
		a.Silence = time.Minute
	}
	if n.is("heard") {
		a.Source = cache.SourceEvent
		a.Age = 10 * time.Second
	}
	if n.is("dispute") {
		a.Origin = &cache.Side{Value: opposite}
	}
	return n
}

func (n *scriptedNode) is(word string) bool { return slices.Contains(n.words, word) }

func (n *scriptedNode) Owns(string) bool  { return !n.is("forwarder") && !n.is("holder") }
func (n *scriptedNode) Holds(string) bool { return !n.is("forwarder") }
func (n *scriptedNode) Congested() bool   { return n.is("congested") }

func (n *scriptedNode) HasRecentEvent(_, _, key string) bool {
	return key == "ann" && n.is("recent")
}

func (n *scriptedNode) IsKnownOld(_, _, key string, _ cache.Answer) bool {
	return key == "ann" && n.is("knows")
}

// Floor is 0 for a node that has yet to read its fresh answer.
func (n *scriptedNode) Floor(_, _, key string) uint64 {
	if key != "ann" || n.is("fresh") {
		return 0
	}
	return n.answer.Version
}

func (n *scriptedNode) DefersToLeader(_, _, _ string, _ cache.ReadOptions) bool {
	return n.is("follower")
}

// ReadCached has Ann's status only if an event has set it.
func (n *scriptedNode) ReadCached(tenant, kind, key string,
	o cache.ReadOptions) (cache.Answer, bool, error) {
	if key != "ann" {
		return n.Node.ReadCached(tenant, kind, key, o)
	}
	return n.answer, n.is("event") && n.delay == 0, nil
}

func (n *scriptedNode) Read(ctx context.Context, tenant, kind, key string,
	o cache.ReadOptions) (cache.Answer, error) {
	if key != "ann" {
		return n.Node.Read(ctx, tenant, kind, key, o)
	}
	select {
	case <-time.After(n.delay):
	case <-ctx.Done():
		return cache.Answer{}, ctx.Err()
	}
	return n.outcome(o)
}

// LastResort has the outcome at once, unless that is from the origin.
func (n *scriptedNode) LastResort(tenant, kind, key string,
	o cache.ReadOptions) (cache.Answer, error) {
	switch {
	case key != "ann":
		a, _, err := n.Node.ReadCached(tenant, kind, key, o)
		return a, err
	case n.answer.StandsIn, n.is("changed"):
		return n.outcome(o)
	}
	return cache.Answer{}, &cache.UnavailableError{Err: &cache.FaultError{Reason: "cold"}}
}

func (n *scriptedNode) outcome(o cache.ReadOptions) (cache.Answer, error) {
	a := n.answer
	switch {
	case n.err != nil:
		return cache.Answer{}, n.err
	case a.StandsIn && !o.Current.IsZero(): // a current read takes no stand-in
		return cache.Answer{}, &cache.UnavailableError{Err: &cache.FaultError{Reason: "cold"}}
	case a.Origin != nil && o.Decision && !o.BothSides:
		return cache.Answer{}, cache.ErrBehind
	case !o.BothSides:
		a.Origin = nil
	}
	return a, nil
}
