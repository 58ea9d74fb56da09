package check

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/depend"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/derive"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// lookUps reports the look-ups of entries that scan a table. Each changed row runs them, and all
// tenants share the rounds.
func (c *check) lookUps(ctx context.Context, conn *pgconn.PgConn) error {
	relations := depend.NewRelations(conn)
	for _, entry := range c.kind.Tables() {
		for _, sql := range []string{entry.Tenant, entry.Key} {
			if !slices.Contains(sqltext.Names(sql), "select") {
				continue
			}
			err := c.lookUp(ctx, conn, relations, entry, sql)
			// The check of the outbox reports a look-up that cannot run.
			if _, isRefused := errors.AsType[*pgconn.PgError](err); err != nil && !isRefused {
				return err
			}
		}
	}
	return nil
}

func (c *check) lookUp(ctx context.Context, conn *pgconn.PgConn, relations *depend.Relations,
	entry kinds.Table, sql string) error {
	changed, err := relations.Find(ctx, entry.Schema, entry.Name)
	if err != nil {
		return err
	}
	// A function hides the values of the row from the planner, and needs no right to the table.
	sql = fmt.Sprintf("select array(%s) from unnest(array[null::%s]) changed", sqltext.Rows(sql),
		changed.SQL)
	plan, err := postgres.PlanLookUp(ctx, conn, sql)
	if err != nil {
		return err
	}
	var derived []derive.Unindexed
	if c.analyzed != nil { // the kind has a query
		derived = tableNamed(c.analyzed, changed.SQL).Unindexed
	}
	for _, s := range plan.Scans("") {
		t, err := describeScan(ctx, conn, &s)
		if err != nil {
			return err
		}
		scanned, err := relations.Find(ctx, s.Schema, s.Table)
		if err != nil {
			return err
		}
		condition := s.Unindexed(t.firstColumn)
		i := slices.IndexFunc(derived, func(u derive.Unindexed) bool { return u.Table.SQL == t.name })
		var remedy string
		switch {
		case condition == "" && s.IndexCond != "":
			continue
		case i >= 0:
			remedy = derived[i].Remedy()
		case hasIndexes(&scanned.Relation, s.Alias, condition):
			continue
		default:
			remedy = fmt.Sprintf("create an index that fits %.200s, or rewrite that condition", condition)
		}
		isLarge, err := isLarge(ctx, conn, &s)
		if err != nil {
			return err
		}
		// A small table needs no index yet. But a cast gets a note, because it seems to have one.
		if isLarge || (i >= 0 && derived[i].IsCast) {
			text := fmt.Sprintf("a look-up scans all of %s for each changed row of %s, which can cost "+
				"all tenants their proof; %s", t.name, changed.SQL, remedy)
			c.report(entry.Place, postgres.Finding{IsNote: !isLarge, Text: text})
		}
	}
	return nil
}
