package near

import (
	"cmp"
	"slices"
	"strings"
	"sync/atomic"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// Key names an entry as a caller spells it. Each token has a scope of its own.
type Key struct {
	Scope             uint64
	Tenant, Kind, Key string
}

// Shelf holds the lease and the copies of one session.
type Shelf struct {
	store *Store
	lease atomic.Pointer[Lease]
	feeds map[string]*feed // by the node's spelling of the tenant

	vacancies vacancies // since the last sweep
}

// feed is a tenant whose drops the node sends.
type feed struct {
	tenants []*tenant // one for each spelling of the callers
	read    bool      // since the last sweep
}

// NewShelf returns an empty shelf without a lease.
func (s *Store) NewShelf() *Shelf {
	return &Shelf{store: s, feeds: make(map[string]*feed), vacancies: make(vacancies)}
}

// Lease returns the latest lease, which may have ended. It is nil before the first pong.
func (s *Shelf) Lease() *Lease { return s.lease.Load() }

// Renew replaces the lease.
func (s *Shelf) Renew(l *Lease) { s.lease.Store(l) }

// Keep applies the result of a read that asked for a copy. An error leaves the old copy alone.
func (s *Shelf) Keep(k Key, m *tenantryv1.SessionResult, sent Instant) {
	if m.GetResult().GetFreshness() == nil {
		return
	}
	asked, node := entry{k.Kind, k.Key}, entry{k.Kind, cmp.Or(m.GetKey(), k.Key)}
	c, mayKeep := newRecord(asked, node.key, m, sent)
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	f := s.feed(cmp.Or(m.GetTenant(), k.Tenant))
	f.read = true
	isAbsent := IsFresh(m.GetResult()) && m.GetResult().GetError() != nil

	// The result supersedes the copies in other spellings, unless they are the same.
	for _, t := range f.tenants {
		if !isAbsent {
			s.store.doubtAbsence(t, node)
		}
		var deleted []string
		for n, key := range t.spellings(node) {
			e := entry{k.Kind, key}
			i := t.table.index(e)
			if i < 0 {
				continue
			}
			isSame := mayKeep && t.table.at(i).part(valuePart) == c.part(valuePart)
			if !isSame || n >= maxSpellings-1 {
				s.store.remove(t, e)
				deleted = append(deleted, key)
			}
		}
		if mayKeep {
			delete(s.vacancies, place{t, node})
		} else {
			s.vacancies.noteAnswer(place{t, node}, deleted, m.GetDigest())
		}
	}
	caller := name{k.Scope, k.Tenant}
	if !mayKeep {
		if t := s.store.find(caller); t != nil { // it may be on another shelf
			t.shelf.vacancies.noteAnswer(place{t, node}, nil, m.GetDigest())
			s.store.remove(t, asked)
			s.store.doubtAbsence(t, asked)
		}
		return
	}
	t := s.open(caller, f)
	s.store.put(t, c)
	s.store.makeRoom(t)
}

// open returns the tenant of a feed in the spelling of a caller.
func (s *Shelf) open(caller name, f *feed) *tenant {
	t := s.store.open(caller, s, f)
	if len(f.tenants) > maxSpellings {
		s.store.close(f.tenants[0])
	}
	return t
}

// tenants returns a tenant in all spellings of the callers.
func (s *Shelf) tenants(nodeSpelling string) []*tenant {
	if f := s.feeds[nodeSpelling]; f != nil {
		return f.tenants
	}
	return nil
}

func (s *Shelf) feed(tenant string) *feed {
	f := s.feeds[tenant]
	if f == nil {
		f = new(feed)
		s.feeds[strings.Clone(tenant)] = f
	}
	return f
}

// Drop deletes or replaces the copies that a drop names.
func (s *Shelf) Drop(m *tenantryv1.SessionDrop) {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	for _, t := range s.tenants(m.GetTenant()) {
		if m.GetKind() == "" {
			s.store.stats.Drops += uint64(t.table.count)
			s.store.clear(t)
			clear(s.vacancies) // their spellings may no longer hold
			continue
		}
		s.dropEntry(t, m)
	}
	s.store.makeRoom(nil)
}

// dropEntry deletes or replaces the copies of one entry, in all its spellings.
func (s *Shelf) dropEntry(t *tenant, m *tenantryv1.SessionDrop) {
	node := entry{m.GetKind(), m.GetKey()}
	s.store.doubtAbsence(t, node)
	keys := slices.DeleteFunc(t.spellings(node), func(key string) bool {
		return t.table.index(entry{node.kind, key}) < 0
	})
	s.store.stats.Drops += uint64(len(keys))
	v := s.vacancies.take(place{t, node})
	if len(keys) > 0 {
		v = vacancy{keys: keys}
	}
	for _, key := range v.keys {
		e := entry{node.kind, key}
		c, ok := newRecord(e, node.key, m.GetReplacement(), s.Lease().Since)
		if ok && v.admits(c.digest) {
			s.store.put(t, c)
		} else {
			s.store.remove(t, e)
			s.vacancies.add(place{t, node}, v)
		}
	}
}

// Sweep deletes expired copies. It forgets the tenants that have moved or are idle, and returns
// their names. One whose copies were dropped stays, because an outage needs its [Store.Holder].
func (s *Shelf) Sweep(moved func(tenant string) bool) (released []string) {
	now := s.store.Now()
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	s.store.ageWithTime(now)
	clear(s.vacancies)
	for name, f := range s.feeds {
		isIdle := !f.read
		for _, t := range f.tenants {
			s.store.removeExpired(t, now, renewalGrace)
			isIdle = isIdle && t.isIdle(now, renewalGrace)
		}
		f.read = false
		if isIdle || moved(name) {
			s.release(name)
			released = append(released, name)
		}
	}
	return released
}

// Clear deletes all copies.
func (s *Shelf) Clear() {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	for name := range s.feeds {
		s.release(name)
	}
}

func (s *Shelf) release(tenant string) {
	for _, t := range s.feeds[tenant].tenants {
		s.store.close(t)
	}
	delete(s.feeds, tenant)
}
