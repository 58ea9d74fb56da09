package dispatch

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/realtime"
	"github.com/tenantry/tenantry/rpc/internal/definition"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/internal/retry"
)

// The bounds of sharedReads. Further callers read the origin alone.
const (
	maxSharedReads = 10_000
	maxSharedBytes = 16 << 20
)

// sharedSpacing allows 20 reads of an item a second for callers that need a new one.
const sharedSpacing = 50 * time.Millisecond

// sharedReads bounds the origin's load while no owner answers for a tenant. The owners may be down,
// slow, or cut off from the origin, or define a kind differently. This node keeps no entries of
// such a tenant, so the callers of one period share one origin read of each item.
//
// A period is a quarter of coherence.bound. A shared answer is thus FRESH without any event (C0),
// even if the origin lags by half the bound. The second try of a no shares only a read that began
// after its request.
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
	asksOwners bool
}

type sharedRead struct {
	began time.Time
	done  chan struct{} // closed when the other fields are set

	res   Result
	err   error
	ended time.Time
}

type readFunc func(context.Context) (Result, error)

// read returns the outcome of a recent read of the key that began after a time, or else calls
// read. That call outlives its caller, as the reads of the cache do. Otherwise no circuit breaker
// would open for an origin that hangs while its callers are impatient.
func (s *sharedReads) read(ctx context.Context, k sharedKey, after time.Time,
	read readFunc) (Result, error) {
	for ctx.Err() == nil {
		arrived := time.Now()
		r, isFirst := s.join(k, after)
		if isFirst {
			go s.run(retry.WithLastCall(context.WithoutCancel(ctx), time.Time{}), k, r, read)
		} else if !r.began.After(after) {
			select {
			case <-time.After(sharedSpacing - time.Since(r.began)):
			case <-ctx.Done():
			}
			continue
		}
		select {
		case <-r.done:
			res := r.res
			res.Age += max(0, arrived.Sub(r.ended))
			return res, r.err
		case <-ctx.Done():
		}
	}
	return Result{}, ctx.Err()
}

// join returns the read of a key. The first caller starts it. A read that began too early for the
// caller keeps its place for sharedSpacing.
func (s *sharedReads) join(k sharedKey, after time.Time) (r *sharedRead, isFirst bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r = s.reads[k]
	life := s.period // the timer is late if the process was stopped, or the machine has slept
	if r != nil && !r.began.After(after) {
		life = sharedSpacing
	}
	if r != nil && realtime.Since(r.began) < life {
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

func (s *sharedReads) run(ctx context.Context, k sharedKey, r *sharedRead, read readFunc) {
	defer s.finish(k, r)
	defer request.Recover(func(err error) { r.err = err })
	r.res, r.err = read(ctx)
	r.ended = time.Now()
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
	isRecent := r.err == nil && r.res.Age < s.period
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
