package engine

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache/wakeup"
	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
	"github.com/tenantry/tenantry/cmd/chaos/internal/workload"
)

// RunPod is the origin and the application of nodes that Kubernetes runs, until ctx ends. Another
// program performs the steps, and judges them with these requests to the listener:
//
//	GET  /kinds            the kinds of replicas; a cluster needs the preset crm-live
//	GET  /addresses/NAME   looks up a name, as a pod
//	POST /start            starts the changes and the calls
//	GET  /tally            the [Tally] of the present step
//	POST /tally            ends the step, and returns its tally
//	POST /troubles         takes the pods' addresses by their names, and lists what has not healed
func RunPod(ctx context.Context, s Settings, service *testbed.Service, l net.Listener) (err error) {
	p := &pod{Run: newRun(new(Scenario), s, 0, 1), started: make(chan struct{}, 1)}
	p.Cluster, err = testbed.Attach(ctx, service, p.Log, p.Origin)
	defer p.Cluster.Close()
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	server := &http.Server{Handler: p.routes(), ReadHeaderTimeout: time.Minute}
	defer func() { _ = server.Close() }()
	go func() { cancel(server.Serve(l)) }()
	select {
	case <-p.started:
		return errors.Join(p.call(ctx), context.Cause(ctx))
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// pod is a run whose steps come from outside.
type pod struct {
	*Run

	started chan struct{}

	mu    sync.Mutex // guards the checks of the run, too
	tally tallier
}

func (p *pod) routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /kinds", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, origin.TableKindsFile(p.Log.Kinds, false))
	})
	mux.HandleFunc("GET /addresses/{name}", listAddresses)
	mux.HandleFunc("POST /start", func(http.ResponseWriter, *http.Request) {
		wakeup.Poke(p.started)
	})
	mux.HandleFunc("GET /tally", func(w http.ResponseWriter, _ *http.Request) {
		p.mu.Lock()
		tally := p.tally.result(p.Log.Now())
		p.mu.Unlock()
		_ = json.NewEncoder(w).Encode(tally)
	})
	mux.HandleFunc("POST /tally", func(w http.ResponseWriter, r *http.Request) {
		testbed.Sleep(r.Context(), p.Bound/2+2*checkInterval) // until the last calls are checked
		_ = json.NewEncoder(w).Encode(p.endStep())
	})
	mux.HandleFunc("POST /troubles", p.listTroubles)
	return mux
}

func listAddresses(w http.ResponseWriter, r *http.Request) {
	addresses, err := net.DefaultResolver.LookupHost(r.Context(), r.PathValue("name"))
	failure, isDNS := errors.AsType[*net.DNSError](err)
	if isDNS && !failure.IsNotFound {
		http.Error(w, "the DNS did not answer", http.StatusBadGateway)
		return
	}
	_ = json.NewEncoder(w).Encode(addresses)
}

func (p *pod) listTroubles(w http.ResponseWriter, r *http.Request) {
	var pods map[string]string
	if err := json.NewDecoder(r.Body).Decode(&pods); err != nil || len(pods) == 0 {
		http.Error(w, `send the pods as {"NAME": "IP"}`, http.StatusBadRequest)
		return
	}
	texts := []string{}
	for _, t := range p.Cluster.PodTroubles(r.Context(), pods) {
		texts = append(texts, t.Node+" "+t.Text)
	}
	_ = json.NewEncoder(w).Encode(texts)
}

// call changes items, and calls the Service, until ctx ends.
func (p *pod) call(ctx context.Context) error {
	// No proxy shows when a node lacks its bus. That excuses no FRESH answer.
	defer p.Log.Begin(history.Fault{Type: "kubernetes", Loses: true, Peers: true})()

	readers := p.readers(0)
	readers.Count = 0
	readers.Decisions = p.Decisions
	readers.HotDecisions = p.HotDecisions
	readers.Reconnects = true
	readers.MeetsPrevious = p.MeetsPrevious
	libraries, err := readers.StartLibraries(p.Seed, history.GoLibrary)
	defer func() { _ = libraries.Close() }() // the Go library cannot fail
	if err != nil {
		return err
	}
	keepers, err := readers.StartKeepers(ctx, p.Seed)
	if err != nil {
		return err
	}

	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { readers.Run(ctx, p.Seed) })
	running.Go(func() { libraries.Run(ctx, p.Libraries) })
	running.Go(func() { p.writer().Run(ctx, p.Seed, time.Second) })
	for testbed.Sleep(ctx, checkInterval) {
		p.count(keepers.Take())
	}
	return nil
}

// count checks and counts the calls since it last did.
func (p *pod) count(kept workload.KeptCalls) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.tally.addKept(kept, p.Log.Now())

	explain := &summary{p.Run}
	next := p.checked
	p.check(p.Log.Now() - p.Bound/2)
	for q := range p.Log.Reads(next) {
		if next == p.checked {
			break
		}
		next++
		switch {
		case q.Answered():
			p.tally.addAnswer(&q, q.Decision != 0 && p.Log.DecisionOf(&q).Allowed)
		case !p.checker.Undecidable(&q):
			p.tally.addFailure(explain.describeFailure(&q)+explain.describeInputs(&q), q.Done)
		}
	}
}

func (p *pod) endStep() Tally {
	p.mu.Lock()
	defer p.mu.Unlock()
	tally := p.tally.end(p.Log.Now())
	for _, n := range p.broken {
		tally.Wrong += n
	}
	tally.Histories = (&summary{p.Run}).shortestHistories()
	clear(p.broken)
	p.violations = nil
	if p.Cluster.Database != nil {
		tally.FailedWrites = p.Cluster.Database.Failures()
	}
	return tally
}
