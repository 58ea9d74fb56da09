package check

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/depend"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/queryplan"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// entryTimeout limits the check of one entry. As in a migration, it may wait 30 s for a table.
const entryTimeout = 30 * time.Second

// Indexes returns the problems that [Run] would find with the look-ups and times of some entries,
// by the name of their kind. It needs no migration, and no kind of that name in the set.
//
// Nodes is a login of the nodes' role, or nil. That role may not have its rights yet, so the owner
// of the tables stands in.
func Indexes(ctx context.Context, nodes, owner *pgconn.PgConn, set *kinds.Set,
	entries map[string][]kinds.Table) (problems []postgres.Finding, _ error) {
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		c := &check{name: name, kind: set.Kind(name)}
		for _, entry := range entries[name] {
			err := c.entryIndexes(ctx, nodes, owner, entry)
			if err != nil {
				return nil, fmt.Errorf("kind %s, table %s: %w", name, entry.Identifier(),
					postgres.Explain(err))
			}
		}
		problems = append(problems, c.found...)
	}
	return slices.DeleteFunc(problems, func(f postgres.Finding) bool { return f.IsNote }), nil
}

func (c *check) entryIndexes(ctx context.Context, nodes, owner *pgconn.PgConn,
	entry kinds.Table) error {
	ctx, cancel := context.WithTimeout(ctx, entryTimeout)
	defer cancel()
	err := c.entryTimes(ctx, owner, entry)
	if err != nil && !isRefusal(err) {
		return err
	}
	for _, sql := range []string{entry.Tenant, entry.Key} {
		if !slices.Contains(sqltext.Names(sql), "select") {
			continue
		}
		err := c.earlyLookUp(ctx, nodes, owner, entry, sql)
		if err != nil && !isRefusal(err) {
			return err
		}
	}
	return nil
}

// earlyLookUp judges a look-up by the nodes' plan, or else by the owner's, or else by the catalog.
func (c *check) earlyLookUp(ctx context.Context, nodes, owner *pgconn.PgConn, entry kinds.Table,
	sql string) error {
	if c.kind != nil && c.kind.Query() != "" {
		_, err := c.analysisOn(ctx, owner)
		if err != nil && !isRefusal(err) {
			return err
		}
	}
	if nodes != nil {
		err := c.lookUp(ctx, nodes, depend.NewRelations(nodes), entry, sql)
		if !isRefusal(err) {
			return err
		}
	}

	relations := depend.NewRelations(owner)
	changed, err := relations.Find(ctx, entry.Schema, entry.Name)
	if err != nil {
		return err
	}
	// This fails under row security, whose policies would give the owner another plan than nodes.
	explain := fmt.Sprintf("explain select array(%s) from unnest(array[null::%s]) changed",
		sqltext.Rows(sql), changed.SQL)
	err = postgres.Select(ctx, owner, explain, nil, func([][]byte) error { return nil })
	if isRefusal(err) {
		return c.derivedLookUp(ctx, owner, entry, changed)
	}
	if err != nil {
		return err
	}
	return c.lookUp(ctx, owner, relations, entry, sql)
}

// derivedLookUp reports the large tables that a derived look-up searches without an index.
func (c *check) derivedLookUp(ctx context.Context, conn *pgconn.PgConn, entry kinds.Table,
	changed *depend.Relation) error {
	if c.analyzed == nil || !c.kind.HasDerivedTables() {
		return nil
	}
	for _, u := range tableNamed(c.analyzed, changed.SQL).Unindexed {
		isLarge, err := isLarge(ctx, conn, &queryplan.Scan{Schema: u.Table.Schema, Table: u.Table.Name})
		if err != nil {
			return err
		}
		if isLarge {
			c.addAt(entry, "a look-up scans all of %s for each changed row of %s, which can cost all "+
				"tenants their proof; %s", u.Table.SQL, changed.SQL, u.Remedy())
		}
	}
	return nil
}

// isRefusal reports whether a statement is wrong, or not allowed for the role. The migration or the
// later check reports that. A lock or a timeout is no refusal, because it may hide a scan.
func isRefusal(err error) bool {
	// A name or a right, a schema, a value, a missing feature, or the exception of a function.
	classes := []string{"42", "3F", "22", "0A", "P0"}
	hasClass := func(class string) bool { return strings.HasPrefix(postgres.State(err), class) }
	return errors.Is(err, depend.ErrNoTable) || slices.ContainsFunc(classes, hasClass)
}
