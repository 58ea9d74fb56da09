package dispatch

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/definition"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// The bounds of sharedReads. Further callers read the origin alone.
const (
	maxSharedReads = 10_000
	maxSharedBytes = 16 << 20
)

// sharedReads bounds the origin's load while no owner defines a kind as this node does. That lasts
// as long as a rolling restart, and this node keeps no entries of such tenants. So the callers of
// one period share one origin read of each item.
//
// A period is a quarter of coherence.bound. A shared answer is thus FRESH without any event (C0),
// even if the origin lags by half the bound.
type sharedReads struct {
	period time.Duration

	mu    sync.Mutex
	reads map[sharedKey]*sharedRead // of this period; nil between periods
	bytes int
}

type sharedKey struct {
	entry      request.Key
	definition definition.Hash
	options    cache.ReadOptions
}

type sharedRead struct {
	began time.Time
	done  chan struct{} // closed when the other fields are set

	hasOutcome bool // false: its caller has left
	outcome
	ended time.Time
}

// read returns the outcome of a recent read of the key, or else calls fromOrigin.
func (s *sharedReads) read(ctx context.Context, k sharedKey, fromOrigin readFunc) (Result, error) {
	for {
		arrived := time.Now()
		r, isFirst := s.join(k)
		if isFirst {
			return s.run(ctx, k, r, fromOrigin)
		}
		select {
		case <-r.done:
		case <-ctx.Done():
			return Result{}, ctx.Err()
		}
		if r.hasOutcome {
			res := r.res
			res.Age += max(0, arrived.Sub(r.ended))
			return res, r.err
		}
	}
}

// join returns the read of a key. The first caller runs it.
func (s *sharedReads) join(k sharedKey) (r *sharedRead, isFirst bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r = s.reads[k]
	if r != nil && time.Since(r.began) < s.period { // the timer is late if the process was stopped
		return r, false
	}
	if s.reads == nil {
		s.reads = make(map[sharedKey]*sharedRead)
		time.AfterFunc(s.period, s.endPeriod)
	}
	r = &sharedRead{began: time.Now(), done: make(chan struct{})}
	if len(s.reads) < maxSharedReads {
		e := &k.entry // its names may be parts of a whole request
		e.Tenant, e.Kind, e.Key = strings.Clone(e.Tenant), strings.Clone(e.Kind), strings.Clone(e.Key)
		s.reads[k] = r
	}
	return r, true
}

func (s *sharedReads) run(ctx context.Context, k sharedKey, r *sharedRead,
	fromOrigin readFunc) (Result, error) {
	defer s.finish(k, r)
	r.res, r.err = fromOrigin(ctx)
	r.ended = time.Now()
	r.hasOutcome = ctx.Err() == nil
	return r.res, r.err
}

// finish wakes the callers that wait. Later ones get only a recent value: the response of an HTTP
// cache can be older than its read.
func (s *sharedReads) finish(k sharedKey, r *sharedRead) {
	defer close(r.done)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reads[k] != r {
		return
	}
	isRecent := r.hasOutcome && r.err == nil && r.res.Age < s.period
	if isRecent && s.bytes+len(r.res.Value) <= maxSharedBytes {
		s.bytes += len(r.res.Value)
	} else {
		delete(s.reads, k)
	}
}

func (s *sharedReads) endPeriod() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reads, s.bytes = nil, 0
}
