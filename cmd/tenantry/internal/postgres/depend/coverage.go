package depend

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/derive"
)

// Coverage compares a kind's tables with the entries that its query needs now.
type Coverage struct {
	// Lacks has a derived entry, as YAML, for each table whose entry is missing or names less.
	Lacks []string
	// Obstacle says why no derived entries can name each change, and what to do. It may be empty.
	Obstacle string
	// IsUnclear is set if the obstacle is a query that cannot be followed.
	IsUnclear bool
	// NewNotes are the [Derivation.Notes] that did not come with the kind's stamp, if it has one.
	NewNotes []string
	// IsExact is set if the entries are the derived ones, perhaps as an earlier release wrote them.
	IsExact bool
}

// Cover is [CoverOn] on a connection of the pool.
func Cover(ctx context.Context, d *postgres.Database, k *kinds.Kind) (c Coverage, err error) {
	err = d.Step(ctx, func(ctx context.Context, conn *pgconn.PgConn) error {
		c, err = CoverOn(ctx, conn, k)
		return err
	})
	return c, err
}

// CoverOn returns the coverage of a kind with a query. It reads no rows, and needs no right to any.
func CoverOn(ctx context.Context, conn *pgconn.PgConn, k *kinds.Kind) (Coverage, error) {
	a, err := Analyze(ctx, conn, k)
	if err != nil {
		return Coverage{}, err
	}
	if a.unclear != nil {
		const remedy = "; rewrite that part, or remove postgres.derived and keep the tables by hand"
		c := Coverage{Obstacle: a.unclear.Error() + remedy, IsUnclear: true}
		return c, nil //nolint:nilerr // the result has it
	}
	derived, err := a.derive(ctx)
	if err != nil {
		return Coverage{}, err
	}
	var c Coverage
	// Stored files have the entries of the release that derived them.
	c.IsExact = k.HasTables(derived.Tables()) ||
		k.HasTables(a.uncomputedTables(derived)) || // of 0.6.0
		k.HasTables(a.tablesByPaths(derived, a.Uncomputed)) || // of 0.5.0
		k.HasTables(a.tablesByPaths(derived, a.Basic)) // of 0.4.0
	if len(derived.Uncovered) > 0 && !k.HasOwnTTL() && k.Cache().Class != cache.OnDemand {
		c.Obstacle = fmt.Sprintf("no times cover %s; give the kind its own ttl, or %s",
			derived.Uncovered[0], ClockAdvice+ComputedTimeAdvice)
	}
	c.NewNotes = derived.notesBeyond(k.Stamp())
	if !c.IsExact {
		c.Lacks, err = a.lacks(ctx, derived)
	}
	return c, err
}

// tablesByPaths returns the entries with other namings, and without constant tenants and flags.
func (a *Analysis) tablesByPaths(d *Derivation, namings []*derive.Table) []kinds.Table {
	other := Derivation{Entries: slices.Clone(d.Entries)}
	for _, t := range namings {
		e := other.find(a.known(t.Relation))
		if e == nil || e.function != "" {
			continue
		}
		e.Tenant = t.Tenant.String()
		e.NullIsAll = t.NullIsAll
		if !a.kind.PerTenant() {
			e.Key = t.Key.String()
		}
	}
	return other.Tables()
}

// uncomputedTables returns the entries without computed tenants and keys.
func (a *Analysis) uncomputedTables(d *Derivation) []kinds.Table {
	var namings []*derive.Table
	for _, t := range a.Uncomputed {
		narrowed := *t
		if len(t.Narrowed) > 0 {
			narrowed.Tenant = t.Narrowed
			narrowed.NullIsAll = t.NarrowedNullIsAll
		}
		namings = append(namings, &narrowed)
	}
	return a.tablesByPaths(d, namings)
}

func (a *Analysis) lacks(ctx context.Context, derived *Derivation) ([]string, error) {
	given, short, err := a.short(ctx)
	if err != nil {
		return nil, err
	}
	planned := sync.OnceValues(func() ([]scannedTable, error) {
		return unwatched(ctx, a.conn, a.kind)
	})
	var all []string
	for _, e := range derived.Entries {
		entry, hasEntry := given[e.relation]
		isLacking := slices.Contains(short, &e.relation.Relation)
		switch {
		case e.function != "":
			isLacking = !hasEntry || entry.Tenant != "" || entry.Key != ""
		case !hasEntry:
			// The planner leaves out a table of a view if the query needs nothing from it.
			unwatched, err := planned()
			if err != nil && !postgres.IsDenied(err) {
				return nil, err
			}
			isIt := func(t scannedTable) bool { return t.name == e.relation.SQL }
			isLacking = err != nil || slices.ContainsFunc(unwatched, isIt)
		case isLacking && !a.kind.HasDerivedTables(): // a person may say the same in other words
			isLacking = (&comparison{a, derived, &e, a.kind.Tables()}).judge(ctx, entry) > Copied
		}
		for _, time := range e.Times {
			hasTime := slices.Contains(entry.Times, time) || a.kind.HasPeriod(time)
			isLacking = isLacking || (hasEntry && !hasTime)
		}
		if isLacking {
			all = append(all, e.String())
		}
	}
	return all, nil
}

// short returns the entries of a kind whose tables exist, and their result of [derive.Short].
func (a *Analysis) short(
	ctx context.Context) (map[*Relation]kinds.Table, []*derive.Relation, error) {
	given := make(map[*Relation]kinds.Table)
	entries := make(map[*derive.Relation]derive.Entry)
	for _, t := range a.kind.Tables() {
		table, err := a.Find(ctx, t.Schema, t.Name)
		if errors.Is(err, ErrNoTable) {
			continue
		}
		if err != nil {
			return nil, nil, err
		}
		if a.kind.PerTenant() {
			t.Key = ""
		}
		given[table] = t
		entries[&table.Relation] = derive.Entry{Tenant: t.Tenant, Key: t.Key, NullIsAll: t.NullIsAll}
	}
	short, err := derive.Short(a.catalog(ctx), a.kind.Query(), entries)
	return given, short, err
}
