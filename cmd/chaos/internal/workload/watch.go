package workload

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/near"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client"
)

// copies are the copies of a tenant's answers.
type copies = near.Cache[history.Read]

// watchCache is a near cache that follows the changes of its tenants.
type watchCache struct {
	*copyReader
	byTenant map[string]*copies
	// watch follows the changes of a tenant until ctx ends.
	watch func(ctx context.Context, tenant string, c *copies)
}

func newWatchCache(r *copyReader, watch func(context.Context, string, *copies)) *watchCache {
	r.missPause = r.Bound / 2 // it cannot keep the first answers
	return &watchCache{r, make(map[string]*copies), watch}
}

func (w *watchCache) follow(ctx context.Context, tenant string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	c := &copies{ProofTTL: w.ProofTTL, Bound: w.Bound}
	w.byTenant[tenant] = c
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		w.watch(ctx, tenant, c)
	}()
	return func() {
		cancel()
		<-ended
		delete(w.byTenant, tenant)
	}
}

func (w *watchCache) close() {}

// read reads a copy, or asks any node.
func (w *watchCache) read(parent context.Context, tenant string,
	entry int32) (q history.Read, copied bool) {
	e, c := &w.Log.Entries[entry], w.byTenant[tenant]
	key := near.Key{Kind: w.Log.Kinds[e.Kind].Name, Key: e.Key}
	if q, copied = c.Get(key); copied {
		return q, true
	}
	began, sent, node := time.Now(), w.Log.Now(), w.chooseNode()
	ctx, cancel := context.WithTimeout(parent, w.timeout)
	defer cancel()
	if w.protocol == history.Events {
		w.get(ctx, node, tenant, entry)
	} else {
		w.callFor(ctx, node, w.newRead(entry, false), nil)
	}
	last := len(w.reads) - 1
	if parent.Err() != nil {
		w.reads = w.reads[:last] // the run ended and canceled the request
		return q, false
	}
	answer := &w.reads[last]
	answer.Sent, answer.Node, answer.Protocol = sent, uint8(node.Number), w.protocol
	if answer.Answered() && answer.State == history.Fresh {
		c.Bound = w.boundOf(answer)
		c.Keep(key, *answer, began, w.Log.KindOf(answer).TTL-answer.Age)
	}
	return *answer, false
}

// boundOf returns how long an entry must have rested before a copy is safe. It adds max_lag only
// for items that have had a long lag, so that a run tests both rules.
func (w *watchCache) boundOf(q *history.Read) time.Duration {
	bound := w.Bound
	w.Log.ItemOf(q).View(func(commits []history.Commit, _ []history.Event) {
		for _, c := range commits {
			if c.Visible-c.Begun > history.ShortLag(w.Bound) {
				bound = w.Bound + w.MaxLag
			}
		}
	})
	return bound
}

// watchPause is the time before a watch begins again.
const watchPause = 100 * time.Millisecond

// followWatch follows the changes through the Go client, which reconnects by itself.
func (r *copyReader) followWatch(ctx context.Context, tenant string, c *copies) {
	urls := []string{r.home.URL}
	for _, n := range r.Cluster.Nodes() {
		if n != r.home {
			urls = append(urls, n.URL)
		}
	}
	watcher, err := client.New(client.Config{Nodes: urls, Transport: r.http.Transport})
	for err == nil && testbed.Sleep(ctx, watchPause) {
		begun := false
		for m, err := range watcher.Watch(ctx, tenant, client.KeysOnly()) {
			if err != nil {
				break
			}
			if !begun || m.GetReset_() != nil {
				begun = true
				c.Reset()
			}
			confirmed := tenantryv1.WatchResponse_Change_EFFECT_CONFIRMED
			if change := m.GetChange(); change != nil && change.GetEffect() != confirmed {
				c.Change(near.Key{Kind: change.GetKind(), Key: change.GetKey()})
			}
			if proof := m.GetProof(); proof != nil {
				c.Prove(proof.GetAge().AsDuration())
			}
		}
	}
}

// eventsTimeout is the time without an event after which a stream counts as frozen.
const eventsTimeout = 3 * time.Second

// followEvents follows the changes as server-sent events, at one node after the other.
func (r *copyReader) followEvents(ctx context.Context, tenant string, c *copies) {
	nodes, position := r.Cluster.Nodes(), ""
	for n := r.home.Number; testbed.Sleep(ctx, watchPause); n++ {
		position = r.readEvents(ctx, nodes[n%len(nodes)].URL+"/v1/tenants/"+tenant+
			"/watch?keys_only=true", position, c)
	}
}

// readEvents reads events until the stream ends, and returns the position of the last one.
func (r *copyReader) readEvents(ctx context.Context, url, position string, c *copies) string {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	frozen := time.AfterFunc(eventsTimeout, cancel)
	defer frozen.Stop()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return position
	}
	req.Header.Set("Last-Event-ID", position)
	begin := time.Now()
	res, err := r.http.Do(req)
	if err != nil {
		return position
	}
	defer func() { _ = res.Body.Close() }()
	if res.StatusCode != http.StatusOK {
		return position
	}
	var event, id string
	for lines := bufio.NewScanner(res.Body); lines.Scan(); {
		frozen.Reset(eventsTimeout)
		name, value, _ := strings.Cut(lines.Text(), ": ")
		switch name {
		case "event":
			event = value
		case "id":
			id = value
		case "data":
			if position == "" {
				c.Reset()
			}
			handleEvent(c, event, value, begin)
			position = id
		}
	}
	return position
}

// handleEvent handles an event of a stream that was requested at begin.
func handleEvent(c *copies, event, data string, begin time.Time) {
	var m struct{ Kind, Key, Effect, Age, Elapsed string }
	_ = json.Unmarshal([]byte(data), &m) // a text that is no JSON would leave the copies to their TTL
	switch event {
	case "reset":
		c.Reset()
	case "change":
		if m.Effect != "confirmed" {
			c.Change(near.Key{Kind: m.Kind, Key: m.Key})
		}
	case "proof":
		age, err := time.ParseDuration(m.Age)
		elapsed, elapsedErr := time.ParseDuration(m.Elapsed)
		if errors.Join(err, elapsedErr) == nil {
			c.Prove(time.Since(begin) - elapsed + age)
		}
	}
}
