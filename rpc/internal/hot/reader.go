package hot

import (
	"slices"
	"sync"
	"time"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

const (
	// keyInterval is the longest time between two reports of a key in use. An auditor lets an item
	// rest as long.
	keyInterval = 10 * time.Second
	// maxReportedKeys limits the keys in a tenant's report. The others wait for their next read.
	maxReportedKeys = 1024
)

// proven returns a hot tenant whose copies count at the given time, or nil.
func (s *Store) proven(tenant string, now time.Time) *Tenant {
	t := s.hot(tenant)
	if t == nil || !t.feed.IsProven(now) || !t.IsValid() {
		return nil
	}
	return t
}

// Read implements [dispatch.Copies].
func (s *Store) Read(k request.Key, maxBytes int) (_ dispatch.Result, ok bool) {
	now := time.Now()
	t := s.proven(k.Tenant, now)
	if t == nil {
		return dispatch.Result{}, false
	}
	found := t.slot(k)
	e := found.copyAt(now)
	if e == nil || len(e.Value) > maxBytes {
		return dispatch.Result{}, false
	}
	t.plainReads.hits.Add(1)
	s.metrics.reads.Inc()
	t.reads.add([]*slot{found}, now, t.began)
	return e.resultAt(now), true
}

// resultAt returns a copy with its age and the rest of its TTL.
func (e *entry) resultAt(now time.Time) dispatch.Result {
	elapsed := max(0, now.Sub(e.at))
	res := e.Result
	res.Age += elapsed
	res.TTL -= elapsed
	return res
}

// Reader reads the inputs of one request for decisions. It is not safe for concurrent use.
type Reader struct {
	Tenant *Tenant

	now       time.Time
	newInputs uint64 // of the tenant, at the start
	used      []*slot
	buffer    [8]*slot
}

// Reader returns a reader, or nil unless the tenant is hot and its copies count at the given time.
func (s *Store) Reader(tenant string, now time.Time) *Reader {
	t := s.proven(tenant, now)
	if t == nil {
		return nil
	}
	r := &Reader{Tenant: t, now: now, newInputs: t.newInputs.Load()}
	r.used = r.buffer[:0]
	return r
}

// Read returns the copy of an input, if it has one.
func (r *Reader) Read(k request.Key) (_ dispatch.Result, ok bool) {
	s := r.Tenant.slot(k)
	e := s.inputAt(r.now)
	if e == nil {
		return dispatch.Result{}, false
	}
	r.used = append(r.used, s)
	return e.resultAt(r.now), true
}

// IsValid reports whether the copies that it has read were there together (C15), and still count.
func (r *Reader) IsValid() bool {
	return r.Tenant.newInputs.Load() == r.newInputs && r.Tenant.IsValid()
}

// CountHit counts a request that the copies have answered, with its number of decisions.
func (r *Reader) CountHit(decisions int) {
	t := r.Tenant
	t.decisions.hits.Add(1)
	t.store.metrics.decisions.Add(float64(decisions))
	t.reads.add(r.used, r.now, t.began)
}

// reads are the reads of a tenant's copies since the last report.
type reads struct {
	mu    sync.Mutex
	kinds []*tenantryv1.FollowReads
	keys  int
}

// add counts a read of each slot.
func (r *reads) add(slots []*slot, now, began time.Time) {
	clock := now.Sub(began)
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range slots {
		kind := r.of(s.name.Kind)
		kind.Count++
		if int64(clock) < s.reportAt.Load() || r.keys == maxReportedKeys {
			continue
		}
		kind.Keys = append(kind.Keys, s.name.Key)
		r.keys++
		s.reportAt.Store(int64(clock + s.copy.Load().reportInterval(now)))
	}
}

func (r *reads) of(kind string) *tenantryv1.FollowReads {
	i := slices.IndexFunc(r.kinds, func(m *tenantryv1.FollowReads) bool { return m.Kind == kind })
	if i >= 0 {
		return r.kinds[i]
	}
	m := &tenantryv1.FollowReads{Kind: kind}
	r.kinds = append(r.kinds, m)
	return m
}

// take returns the report, and begins the next one.
func (r *reads) take() []*tenantryv1.FollowReads {
	r.mu.Lock()
	defer r.mu.Unlock()
	kinds := r.kinds
	r.kinds = nil
	r.keys = 0
	return kinds
}

// reportInterval returns the time until the key of a copy is reported again. It shrinks toward the
// end of the TTL, when a read makes the owner refresh the entry. The copy may be nil.
func (e *entry) reportInterval(now time.Time) time.Duration {
	if e == nil {
		return 0
	}
	left := e.TTL - now.Sub(e.at)
	return min(max(left/8, tickInterval/2), keyInterval)
}
