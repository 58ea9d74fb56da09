package shard

import (
	"slices"
	"time"

	"github.com/tenantry/tenantry/cache"
)

// CopyRequest asks a watch of [Node.WatchMany] for [cache.Tenant.Copies]. It answers at once. If
// lists are missing or too new for copies, that answer is empty, and one more follows.
type CopyRequest struct {
	Watch uint64
	// Kinds may have names that the node does not know.
	Kinds []string
}

// Copies are entries for near caches. The watch goes on with each later change of them.
type Copies struct {
	Entries []cache.Copy
	// Renewed is set if the node has verified them again. Otherwise they answer a [CopyRequest].
	Renewed bool
}

// CopyReads reports the reads that the copies of a watch have served.
type CopyReads struct {
	Watch uint64
	Kinds []KindReads
}

// KindReads are the reads of one kind; see [cache.Tenant.NoteCopyReads].
type KindReads struct {
	// Kind may be a name that the node does not know.
	Kind  string
	Count uint64
	Keys  []string
}

// noteReads lets the reads count as if this node had served them.
func (s *watchSet) noteReads(r *CopyReads) {
	w := s.watchers[r.Watch]
	if w == nil {
		return
	}
	w.tenant.wasRead.Store(true)
	for _, reads := range r.Kinds {
		k, err := s.node.kinds.Load().find(reads.Kind)
		if err != nil {
			continue
		}
		w.tenant.cache.NoteCopyReads(k, reads.Count, reads.Keys)
		if s.node.auditor != nil {
			s.node.auditor.CountInputs(int64(reads.Count))
		}
	}
}

// request handles a request for copies.
func (s *watchSet) request(r *CopyRequest) {
	w := s.watchers[r.Watch]
	if w == nil {
		return
	}
	w.requested, w.copiesAt = r, 0
	s.poll(r.Watch, w)
	if w.requested != nil {
		s.updates = append(s.updates, WatchUpdate{ID: r.Watch, Tenant: w.tenant.name, Copies: &Copies{}})
	}
}

// pollCopies sends the copies that a watch owes. Single entries wait for the next proof, because
// clients can have an entry verified at any rate.
func (s *watchSet) pollCopies(id uint64, w *watcher, afterProof bool) {
	if !w.begun {
		return
	}
	at := time.Now()
	send := func(c *Copies) {
		s.updates = append(s.updates,
			WatchUpdate{Update: Update{At: at}, ID: id, Tenant: w.tenant.name, Copies: c})
		s.flush() // it may be large
	}
	if w.renewals != nil {
		renewed := w.renewals.TakeLists()
		if afterProof {
			renewed = append(renewed, w.renewals.TakeEntries()...)
		}
		if len(renewed) > 0 {
			send(&Copies{Entries: renewed, Renewed: true})
		}
	}
	if w.requested == nil || w.inputs.passed < w.copiesAt {
		return
	}
	var kinds []*cache.Kind
	for _, name := range w.requested.Kinds {
		if k, err := s.node.kinds.Load().find(name); err == nil {
			kinds = append(kinds, k)
		}
	}
	all, isLoaded := w.tenant.cache.Copies(kinds)
	if w.copiesAt == 0 { // only once, or a busy tenant would never get any
		for i := range all {
			w.copiesAt = max(w.copiesAt, all[i].Settles)
		}
	}
	if isLoaded && w.inputs.passed >= w.copiesAt {
		w.requested = nil
		isYoung := func(c cache.Copy) bool { return c.Settles > w.inputs.passed }
		send(&Copies{Entries: slices.DeleteFunc(all, isYoung)})
	}
}
