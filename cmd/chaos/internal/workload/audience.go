package workload

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/library"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

// A spectator asks after each rushPause for the rushTime after a change, and otherwise after each
// calmPause, which keeps the copies of the tenant in use.
const (
	rushTime  = 500 * time.Millisecond
	rushPause = 40 * time.Millisecond
	calmPause = 400 * time.Millisecond
)

// PlayScenes plays scenes on tenants that nobody else changes, until ctx ends. Meanwhile it asks
// for their decisions over each protocol and library. The writer's MaxDelay must be the bound.
func (r *Readers) PlayScenes(ctx context.Context, seed uint64, w *Writer, tenants []string,
	libraries Libraries) {
	var wg sync.WaitGroup
	defer wg.Wait()
	seeds := rand.New(rand.NewPCG(seed, 1e10))
	random := func() *rand.Rand { return rand.New(rand.NewPCG(seed, seeds.Uint64())) }
	entries := r.Origin.Entries()
	for i, tenant := range tenants {
		s := newStage(w, tenant, random())
		s.mayBeLarge = i == 0
		wg.Go(func() { s.play(ctx) })

		watch := func(protocol history.Protocol, a *application) {
			one := spectator{decider: r.newDecider(protocol, random(), entries), stage: s}
			one.inScene = true
			one.timeout = max(one.timeout, libraryTimeout) // a dispute takes 2 s at each owner
			if a != nil {
				one.library = a.client
				one.knowsReplicas = a.knowsReplicas
				one.timeout = 2 * a.timeout // ends only a call that hangs
			}
			wg.Go(func() { one.run(ctx) })
		}
		for _, protocol := range CurrentProtocols() {
			watch(protocol, nil)
		}
		for _, a := range libraries {
			watch(a.protocol, a)
		}
	}
}

// spectator asks for the decisions of one stage over one protocol.
type spectator struct {
	*decider

	stage         *stage
	library       library.Client // nil for other protocols
	knowsReplicas bool
}

func (s *spectator) run(ctx context.Context) {
	defer s.close()
	for asked := s.Log.Now(); testbed.Sleep(ctx, time.Duration(s.rand.Int64N(int64(2*rushPause)))); {
		now := s.Log.Now()
		isCalm := now-history.Time(s.stage.changedAt.Load()) > rushTime
		if isCalm && now-asked < calmPause {
			continue
		}
		asked = now
		s.read(ctx, s.ask)
		s.Log.Append(s.reads)
		s.reads = s.reads[:0]
	}
}

func (s *spectator) ask(ctx context.Context, node *testbed.Node, _ string) {
	key := subject
	if s.rand.IntN(3) == 0 {
		key = bystander
	}
	if s.library == nil {
		s.decide(ctx, node, s.stage.tenant, key)
		return
	}
	c := s.decisionCall(s.stage.tenant, key)
	c.read.KnowsReplicas = s.knowsReplicas
	s.reads = append(s.reads, s.perform(ctx, s.library, c))
}
