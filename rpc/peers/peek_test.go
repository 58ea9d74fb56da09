package peers

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/rpctest"
	"github.com/tenantry/tenantry/shard"
)

func TestPeekAcceptsOnlyCurrentEntries(t *testing.T) {
	s := new(scriptedNode)
	testScripted(t, s, func(t *testing.T, p *Peers, node shard.Peer, host *rpctest.Host) {
		peek := func() (string, time.Duration) {
			start := time.Now()
			kind := shard.KindVersion{Kind: "role", Hash: 3}
			a, ok := p.Peek(t.Context(), []shard.Peer{node, node}, "acme", kind, "a")
			if !ok {
				return "none", time.Since(start)
			}
			return fmt.Sprintf("%q %v %v %d", a.Value, a.Absent, a.State, a.Version), time.Since(start)
		}
		fresh := cache.Answer{Value: []byte("1"), Age: time.Second, Version: 3, Versioned: true}
		absent := cache.Answer{Absent: true, State: cache.Provisional}
		stale := fresh
		stale.State = cache.Stale
		one := func(a *cache.Answer) []*tenantryv1.PeekResult {
			return []*tenantryv1.PeekResult{PeekToProto("a", a, 0)}
		}
		for name, test := range map[string]struct {
			results []*tenantryv1.PeekResult
			err     error
			want    string
		}{
			"fresh":       {one(&fresh), nil, `"1" false fresh 3`},
			"absent":      {one(&absent), nil, `"" true provisional 0`},
			"stale":       {one(&stale), nil, "none"},
			"no entry":    {[]*tenantryv1.PeekResult{{}}, nil, "none"},
			"no result":   {nil, nil, "none"},
			"two results": {append(one(&fresh), one(&fresh)...), nil, "none"},
			"a refusal":   {nil, connect.NewError(connect.CodeUnimplemented, errors.New("no")), "none"},
			"unknown form": {[]*tenantryv1.PeekResult{{
				Entry: &tenantryv1.Entry{Key: "a", Form: 9}, State: 1,
			}}, nil, "none"},
		} {
			s.peek = func(*tenantryv1.PeekRequest) (*tenantryv1.PeekResponse, error) {
				return &tenantryv1.PeekResponse{Results: test.results}, test.err
			}
			if got, _ := peek(); got != test.want {
				t.Errorf("%s: got %s, want %s", name, got, test.want)
			}
		}
		host.Freeze()
		if got, took := peek(); got != "none" || took > 2*peekTimeout {
			t.Errorf("frozen node: %s after %v", got, took)
		}
		time.Sleep(pingInterval + downFactor*minPatience)
		if got, took := peek(); got != "none" || took > 0 {
			t.Errorf("node known to be down: %s after %v", got, took)
		}
	})
}

// A node that misses the deadline of a peek but responds to pings stays up. Concurrent peeks
// for one tenant share calls.
func TestPeekAtBusyNode(t *testing.T) {
	var calls, items, delay atomic.Int64
	fresh := cache.Answer{Value: []byte("1"), Age: time.Second}
	s := &scriptedNode{peek: func(req *tenantryv1.PeekRequest) (*tenantryv1.PeekResponse, error) {
		calls.Add(1)
		items.Add(int64(len(req.GetItems())))
		time.Sleep(time.Duration(delay.Load()))
		res := new(tenantryv1.PeekResponse)
		for _, item := range req.GetItems() {
			res.Results = append(res.Results, PeekToProto(item.GetKey(), &fresh, 0))
		}
		return res, nil
	}}
	testScripted(t, s, func(t *testing.T, p *Peers, node shard.Peer, _ *rpctest.Host) {
		peek := func(key string) bool {
			kind := shard.KindVersion{Kind: "role", Hash: 3}
			a, ok := p.Peek(t.Context(), []shard.Peer{node}, "acme", kind, key)
			return ok && string(a.Value) == "1"
		}
		delay.Store(int64(2 * peekTimeout))
		if peek("a") {
			t.Error("waited beyond the deadline")
		}
		delay.Store(int64(peekTimeout / 2))
		time.Sleep(time.Second)
		calls.Store(0)
		items.Store(0)
		var answered atomic.Int64
		var peeks sync.WaitGroup
		for i := range 50 {
			peeks.Go(func() {
				if peek(fmt.Sprint(i)) {
					answered.Add(1)
				}
			})
		}
		peeks.Wait()
		if answered.Load() != 50 || calls.Load() > 2 || items.Load() != 50 {
			t.Errorf("%d of 50 peeks answered by %d calls with %d items", answered.Load(), calls.Load(),
				items.Load())
		}
		synctest.Wait()
		to := p.peer(&node)
		to.peeks.mu.Lock()
		defer to.peeks.mu.Unlock()
		if len(to.peeks.byTenant) > 0 {
			t.Errorf("%d batchers remain", len(to.peeks.byTenant))
		}
		if !to.health.up() {
			t.Error("the busy node counts as down")
		}
	})
}

func TestSlowNodeGetsOnePeekAtATime(t *testing.T) {
	var calls, delay atomic.Int64
	s := &scriptedNode{peek: func(*tenantryv1.PeekRequest) (*tenantryv1.PeekResponse, error) {
		calls.Add(1)
		time.Sleep(time.Duration(delay.Load()))
		return new(tenantryv1.PeekResponse), nil
	}}
	testScripted(t, s, func(t *testing.T, p *Peers, node shard.Peer, _ *rpctest.Host) {
		for _, step := range []struct {
			delay time.Duration
			want  int64
		}{{2 * peekTimeout, 10}, {2 * peekTimeout, 1}, {peekTimeout / 2, 1}, {peekTimeout / 2, 10}} {
			delay.Store(int64(step.delay))
			for i := range 10 {
				go p.Peek(t.Context(), []shard.Peer{node}, fmt.Sprint(i), shard.KindVersion{}, "a")
				synctest.Wait()
			}
			time.Sleep(time.Second)
			if got := calls.Swap(0); got != step.want {
				t.Errorf("%d calls that take %v, want %d", got, step.delay, step.want)
			}
		}
	})
}
