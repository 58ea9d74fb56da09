package near

import "github.com/tenantry/tenantry/rpc/internal/decision"

// Anybody can make an application look up wrong API keys, and their absences must not evict the
// copies in use. So a tenant's absences get fewAbsenceBytes like other copies. Beyond that, they
// take only spare room, up to one part in absenceShare of the store.
const (
	fewAbsenceBytes = 4 << 10
	absenceShare    = 32
)

// absenceBytes returns the size of an absence, and 0 for a value. An absent input counts as a
// value, because decisions need it.
func (r record) absenceBytes() int64 {
	if r.part(absencePart) == "" || decision.IsInput(r.entry().kind) {
		return 0
	}
	return r.size()
}

// admits reports whether a copy keeps a tenant within its room for absences.
func (s *Store) admits(t *tenant, c record) bool {
	bytes := c.absenceBytes()
	total := t.absences + bytes
	if bytes == 0 || total <= fewAbsenceBytes {
		return true
	}
	return total <= s.size/absenceShare && s.hasRoomFor(bytes)
}
