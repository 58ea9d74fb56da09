package near

import (
	"encoding/binary"
	"slices"
	"time"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// renewalGrace is how long an expired copy stays for its renewal. A copy ends when the second read
// of its entry is due, so that renewal is always late.
const renewalGrace = 10 * time.Second

// Prolong applies a renewal to the copies that are in use. While there is room, those are all
// copies of a tenant with calls.
func (s *Shelf) Prolong(m *tenantryv1.SessionRenewal) {
	lease, digests := s.Lease(), m.GetDigests()
	if lease == nil || len(m.GetAgesMs()) != len(digests) || len(m.GetKeepMs()) != len(digests) {
		return
	}
	now := s.store.Now()
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	needsHit := !s.store.hasRoomFor(0)
	// The feed is new if the session has given up the tenant's reads. The next sweep releases it.
	for _, t := range s.feed(m.GetTenant()).tenants {
		var renewed []renewal
		for i := range t.table.slots {
			if t.table.isFree(i) || (needsHit && t.table.hits(i) == 0) {
				continue
			}
			n, isNamed := slices.BinarySearch(digests, t.table.tails[i].digest)
			if !isNamed {
				continue
			}
			next := termOf(lease.Since, milliseconds(m.AgesMs[n]), milliseconds(m.KeepMs[n]))
			if next.left(now) > t.table.head(i).term().left(now) {
				renewed = append(renewed, renewal{i, next})
				t.longest = max(t.longest, next.life)
			}
		}
		if len(renewed) > 0 && !t.isIdle(now, 0) {
			s.store.change(t, func() { t.table.renew(renewed) })
		}
	}
}

// isIdle reports whether all copies of the tenant's last call would have expired without renewals.
// Such a tenant must not stay active on the nodes.
func (t *tenant) isIdle(now Instant, grace time.Duration) bool {
	return now.monotonic-time.Duration(t.called.Load()) > t.longest+grace
}

// renewal is the new term of the copy in a slot.
type renewal struct {
	slot int
	term term
}

// renew changes the terms of some copies, and forgets their hits. Callers may still read the old
// heads, so it writes new ones.
func (t *table) renew(renewed []renewal) {
	heads := []byte(t.heads.String())
	for _, r := range renewed {
		s := &t.slots[r.slot]
		s.mark &^= maxHits
		_, lengthBytes := binary.Uvarint(heads[s.offset:])
		r.term.put(heads[int(s.offset)+lengthBytes:])
	}
	room := t.heads.Cap()
	t.heads.Reset()
	t.heads.Grow(room)
	t.heads.Write(heads)
}
