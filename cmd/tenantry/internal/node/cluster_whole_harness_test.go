package node

import (
	"cmp"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client"
)

const (
	firmAddr    = outsideIP + ":9003"
	firmLatency = 20 * time.Millisecond
)

// firmKinds has the routes and the topics of the preset crm, by the words of testdata/whole.
var firmKinds = map[string]struct{ list, topic, keyField string }{
	"user":    {"user-status", "users", "userId"},
	"role":    {"roles", "roles", "roleId"},
	"price":   {"credit-configs", "credit-configs", "operationCode"},
	"balance": {"credit-balances", "credit-balances", "userId"},
}

// fact is a state of an item, such as "role editor: read write".
type fact struct {
	kind, key string
	words     []string // only "gone" for a deleted item
	version   int
}

func parseFact(text string) fact {
	name, words, _ := strings.Cut(text, ":")
	kind, key, _ := strings.Cut(strings.TrimSpace(name), " ")
	return fact{kind: kind, key: key, words: strings.Fields(words)}
}

func (f fact) name() string { return f.kind + " " + f.key }

func (f fact) exists() bool { return f.kind != "" && !slices.Equal(f.words, []string{"gone"}) }

func (f fact) number() int {
	n, _ := strconv.Atoi(f.words[0])
	return n
}

// fields returns the members of the document, or of the data of an event.
func (f fact) fields() map[string]any {
	m := map[string]any{firmKinds[f.kind].keyField: f.key}
	switch {
	case !f.exists():
	case f.kind == "user":
		m["status"], m["roles"] = f.words[0], f.words[1:]
	case f.kind == "role":
		permissions, except, _ := strings.Cut(strings.Join(f.words, " "), " except ")
		m["permissions"], m["except"] = strings.Fields(permissions), strings.Fields(except)
	case f.kind == "price":
		m["creditCost"], m["newValue"] = f.number(), f.number()
	default:
		m["availableCredits"] = f.number()
	}
	return m
}

// firmState is all that the origin has from a commit on.
type firmState struct {
	since time.Time
	facts map[string]fact // by name
}

// allows knows nothing of the product's rules, and nothing of exceptions.
func (s firmState) allows(user, operation string) bool {
	u, price := s.facts["user "+user], s.facts["price "+operation]
	permits := func(role string) bool {
		return slices.Contains(s.facts["role "+role].words, operation)
	}
	return u.exists() && u.words[0] == "active" && slices.ContainsFunc(u.words[1:], permits) &&
		price.exists() && price.number() <= s.facts["balance "+user].number()
}

// firm is a tenant whose origin has transactions. The front node is no owner.
type firm struct {
	*hotCluster

	library     *client.Client
	unversioned bool
	wantsLocal  bool // the case looks at [firmAnswer.isLocal]

	mu     sync.Mutex
	states []firmState
	reads  int
	lag    time.Duration
	slow   map[string]time.Duration // by kind
	isDown bool
}

// inFirm runs a test in a cluster whose configuration is a file.
func inFirm(t *testing.T, file string, test func(f *firm)) {
	t.Helper()
	parsed, err := config.Options{}.Parse("c.yaml", []byte(file), nil)
	if err != nil {
		t.Fatal(err)
	}
	inBubble(t, 3, func(c *testCluster) {
		h := &hotCluster{testCluster: c, front: c.nodes[0], owner: c.nodes[1], second: c.nodes[2]}
		h.tenant = tenantOf(h.owner, h.second)
		f := &firm{
			hotCluster: h, slow: map[string]time.Duration{},
			states: []firmState{{facts: map[string]fact{}}},
		}
		go http.Serve(c.outside.listen(firmAddr), f)
		var err error
		f.library, err = client.New(client.Config{
			Nodes: []string{"http://" + h.front.RPC()}, Transport: c.transport,
			NearCache: client.NearCache{Tenants: []string{"*"}}, Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			c.Fatal(err)
		}
		c.cleanups = append(c.cleanups, f.library.Close)
		test(f)
	}, WithoutAudits, func(cfg *config.Config) {
		cfg.Origin.URL = "http://" + firmAddr
		cfg.Origin.MaxLag, cfg.Coherence.Grace = parsed.Origin.MaxLag, parsed.Coherence.Grace
		cfg.Kinds, cfg.Decisions = parsed.Kinds, parsed.Decisions
	})
}

func (f *firm) locked(run func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	run()
}

// committed returns the present state of an item.
func (f *firm) committed(name string) (item fact) {
	f.locked(func() { item = f.states[len(f.states)-1].facts[name] })
	return item
}

// commit changes some items at once, and publishes nothing.
func (f *firm) commit(items ...fact) {
	f.locked(func() {
		next := firmState{time.Now(), maps.Clone(f.states[len(f.states)-1].facts)}
		for _, item := range items {
			item.version = next.facts[item.name()].version + 1
			next.facts[item.name()] = item
		}
		f.states = append(f.states, next)
	})
}

// publish sends an event. Without words, it has only the key.
func (f *firm) publish(item fact) {
	event := map[string]any{"data": map[string]any{firmKinds[item.kind].keyField: item.key}}
	if item.words != nil {
		event["data"], event["deleted"] = item.fields(), !item.exists()
	}
	if !f.unversioned && item.version > 0 {
		event["version"] = item.version
	}
	text, _ := json.Marshal(event)
	f.bus.publish(f.tenant, firmKinds[item.kind].topic, string(text))
}

// rollBack publishes a change that is never committed.
func (f *firm) rollBack(item fact) {
	item.version = f.committed(item.name()).version + 1
	f.publish(item)
}

// ServeHTTP reads its data at the start of the latency.
func (f *firm) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	list, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/api/tenants/"+f.tenant+"/"), "/")
	if user, isBalance := strings.CutSuffix(key, "/credits"); isBalance {
		list, key = "credit-balances", user
	}
	documents, latency, isDown := []map[string]any{}, firmLatency, false
	f.locked(func() {
		f.reads++
		isDown = f.isDown
		i := len(f.states) - 1
		for i > 0 && time.Since(f.states[i].since) < f.lag {
			i--
		}
		for _, item := range f.states[i].facts {
			if firmKinds[item.kind].list != list || cmp.Or(key, item.key) != item.key {
				continue
			}
			latency = cmp.Or(f.slow[item.kind], latency)
			if document := item.fields(); item.exists() {
				if !f.unversioned {
					document["version"] = item.version
				}
				documents = append(documents, document)
			}
		}
	})
	select {
	case <-time.After(latency):
	case <-r.Context().Done():
	}
	w.Header().Set("Content-Type", "application/json")
	switch {
	case isDown:
		w.WriteHeader(http.StatusServiceUnavailable)
	case key == "":
		_ = json.NewEncoder(w).Encode(documents)
	case len(documents) == 0:
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprint(w, "{}")
	default:
		_ = json.NewEncoder(w).Encode(documents[0])
	}
}

// firmAnswer is the outcome of a question.
type firmAnswer struct {
	verdict string // yes, no, or unavailable
	state   string // fresh or provisional
	isLocal bool   // no owner was asked
	took    time.Duration
}

// firmWays are the ways in which an application gets a decision.
var firmWays = map[string]func(f *firm, user, operation string) firmAnswer{
	"at the owner": func(f *firm, user, operation string) firmAnswer {
		atOwner := *f.hotCluster
		atOwner.front = f.owner
		a := answerOf(atOwner.send(f.tenant, "/api/authorize/"+operation+"?userId="+user, ""))
		a.isLocal = true
		return a
	},
	"in a batch at another node": func(f *firm, user, operation string) firmAnswer {
		// A maximum age keeps the hot cache out.
		const body = `{"tenant":%q,"userId":%q,"operations":[%q],"maxAge":"86400s"}`
		a := answerOf(f.send(f.tenant, "/tenantry.v1.DecisionService/AuthorizeMany",
			fmt.Sprintf(body, f.tenant, user, operation)))
		a.isLocal = true
		return a
	},
	"with a hot cache": func(f *firm, user, operation string) (a firmAnswer) {
		ask := func() { a = answerOf(f.send(f.tenant, "/api/authorize/"+operation+"?userId="+user, "")) }
		if !f.wantsLocal { // to gather the metrics takes far longer than to ask
			ask()
			return a
		}
		forwards := f.forwardsDuring(ask)
		a.isLocal = forwards == 0
		return a
	},
	"with a near cache": func(f *firm, user, operation string) firmAnswer {
		a, err := f.library.Authorize(f.Context(), f.tenant, operation, user)
		if err != nil {
			return firmAnswer{verdict: "unavailable"}
		}
		return firmAnswer{
			verdict: map[bool]string{true: "yes", false: "no"}[a.Allowed],
			state:   strings.ToLower(a.Freshness.GetState().String()),
			isLocal: a.Freshness.GetSource() == tenantryv1.Freshness_NEAR,
		}
	},
}

func answerOf(r reply) firmAnswer {
	if r.status != http.StatusOK {
		return firmAnswer{verdict: "unavailable"}
	}
	a := firmAnswer{verdict: map[bool]string{true: "yes", false: "no"}[r.isYes()], state: "fresh"}
	if strings.Contains(strings.ToLower(r.body+r.header.Get("Tenantry-Freshness")), "provisional") {
		a.state = "provisional"
	}
	return a
}

func (f *firm) ask(way, user, operation string) firmAnswer {
	start := time.Now()
	a := firmWays[way](f, user, operation)
	a.took = time.Since(start)
	return a
}

// stopRedis keeps all nodes from the bus.
func (f *firm) stopRedis() {
	for _, n := range f.nodes {
		f.bus.refuse(n)
	}
}
