package outbox

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

// Difference has the entries in which an outbox would differ after [Apply], by the name of their
// kind. Each entry has only the expressions and times that differ.
type Difference struct {
	// Added is in the file, but not yet in the outbox.
	Added map[string][]kinds.Table
	// Kept stays in the outbox, although the file lacks it.
	Kept map[string][]kinds.Table
}

// Compare returns what [Apply] would add and keep. It changes nothing.
func Compare(ctx context.Context, conn *pgconn.PgConn, set *kinds.Set,
	o Options) (Difference, error) {
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	a := applier{Options: o, conn: conn}
	defer a.rollBack(ctx)
	_, installed, err := a.begin(ctx)
	if err != nil {
		return Difference{}, err
	}
	merged, err := a.merge(ctx, rulesOf(set), installed)
	if err != nil {
		return Difference{}, err
	}
	var before []rule
	for _, r := range installed {
		before = append(before, r.rule)
	}
	for i := range merged {
		merged[i].Entry.Place = earlierFile // also for the earlier times of an entry in the file
	}
	return Difference{Added: beyond(rulesOf(set), before), Kept: beyond(merged, rulesOf(set))}, nil
}

// beyond returns the parts of some rules that the others lack. A time counts by its column, which
// nodes search whatever the kind or the shift.
func beyond(rules, others []rule) map[string][]kinds.Table {
	byKind := make(map[string][]kinds.Table)
	for _, r := range rules {
		entry := r.Entry
		entry.Times = slices.Clone(entry.Times)
		for _, other := range others {
			if other.namesLike(&r) {
				entry.Tenant = ""
				entry.Key = ""
			}
			if other.Relation == r.Relation {
				searched := other.Entry.TimeColumns()
				isSearched := func(t kinds.Time) bool { return slices.Contains(searched, t.Column) }
				entry.Times = slices.DeleteFunc(entry.Times, isSearched)
			}
		}
		if entry.Tenant != "" || entry.Key != "" || len(entry.TimeColumns()) > 0 {
			byKind[r.Kind] = append(byKind[r.Kind], entry)
		}
	}
	return byKind
}
