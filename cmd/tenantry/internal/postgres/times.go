package postgres

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/sqltext"
)

// tableColumn is a column of a table or a partition.
type tableColumn struct{ schema, table, name string }

// oidOf returns SQL for the ID of a table. It needs no right to the table's schema.
func oidOf(t kinds.Table) string {
	if t.Schema == "" {
		return "to_regclass(" + sqltext.Literal(t.Identifier()) + ")::oid"
	}
	return fmt.Sprintf("(select oid from pg_class where relname = %s and relnamespace = "+
		"to_regnamespace(%s))", sqltext.Literal(t.Name), sqltext.Literal(sqltext.Quote(t.Schema)))
}

// setZone returns the statements that put a read in UTC if a column of times has no zone. Each read
// asks the catalog, because a migration may change the type. A domain has the output function of
// its base type.
func (q *query) setZone() []statement {
	var columns []string
	for _, t := range q.kind.Tables() {
		for _, name := range t.TimeColumns() {
			columns = append(columns,
				fmt.Sprintf("(attrelid = %s and attname = %s)", oidOf(t), sqltext.Literal(name)))
		}
	}
	if len(columns) == 0 {
		return nil
	}
	sql := "select from pg_attribute where (" + strings.Join(columns, " or ") + `)
		and (select typoutput from pg_type where oid = atttypid) = 'timestamp_out'::regproc
		having count(set_config('timezone', 'UTC', true)) < 0` // returns no row
	return []statement{{sql: sql}}
}

// times reports the columns of times that are missing, have a wrong type, or lack an index.
func (c *check) times(ctx context.Context, conn *pgconn.PgConn) error {
	for _, t := range c.kind.Tables() {
		for _, name := range t.TimeColumns() {
			if err := c.timeColumn(ctx, conn, t, name); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *check) timeColumn(ctx context.Context, conn *pgconn.PgConn, t kinds.Table,
	name string) error {
	sql := `
		with recursive family(oid) as (
			select ` + oidOf(t) + `
			union select inhrelid from pg_inherits join family on inhparent = family.oid
		)
		select nspname, relname, coalesce(pg_partition_root(c.oid), c.oid::regclass),
			quote_ident($1::name), format_type(atttypid, null),
			typoutput in ('timestamptz_out'::regproc, 'timestamp_out'::regproc),
			relkind <> 'r' or exists (select from pg_index
				join pg_class i on i.oid = indexrelid
				join pg_am on pg_am.oid = i.relam and amname = 'btree'
				where indrelid = c.oid and indkey[0] = attnum and indisvalid and (indpred is null
					or pg_get_expr(indpred, indrelid) = format('(%I IS NOT NULL)', attname)))
		from family join pg_class c using (oid) join pg_namespace n on n.oid = relnamespace
		left join pg_attribute on attrelid = c.oid and attname = $1
		left join pg_type t on t.oid = atttypid`
	return read(ctx, conn, nil, statement{sql, [][]byte{[]byte(name)}, func(row [][]byte) error {
		c.timed = append(c.timed, tableColumn{string(row[0]), string(row[1]), name})
		table, column, typ := row[2], row[3], row[4]
		isTime, hasIndex := string(row[5]) == "t", string(row[6]) == "t"
		switch {
		case typ == nil:
			c.addAt(t, "table %s has no column %s; correct times, where a name with "+
				`capitals needs two pairs of quotes: '"endsAt"'`, table, column)
		case !isTime:
			c.addAt(t, "column %s of %s has the type %s; in times, name a column of the "+
				"type timestamptz, or timestamp in UTC", column, table, typ)
		case !hasIndex:
			c.addAt(t, "each proof scans all of %[1]s, because no index begins with %[2]s "+
				"of times; run: create index on %[1]s (%[2]s)", table, column)
		}
		return nil
	}})
}

// clock reports the uses of the clock that the times do not cover.
func (c *check) clock(ctx context.Context, conn *pgconn.PgConn) error {
	if c.kind.Cache().Class == cache.OnDemand { // nothing is kept
		return nil
	}
	a, err := c.analysisOn(ctx, conn)
	if err != nil {
		return err
	}
	uses, err := a.clocks(ctx)
	if err != nil {
		return err
	}
	var isUTC bool
	const ifUTC = "select where current_setting('timezone') ~* '^(etc/)?(utc|gmt)$'"
	err = c.read(ctx, conn, nil, statement{ifUTC, nil, func([][]byte) error {
		isUTC = true
		return nil
	}})
	if err != nil {
		return err
	}
	for _, use := range uses {
		subject := cmp.Or(use.Inside, "the query") + " uses " + use.Clock
		if len(use.Sources) == 0 {
			c.uncovered(fmt.Sprintf("%s near `%.200s`", subject, use.Excerpt),
				"compare only a bare column of times with now(), as in ends_at > now()")
		}
		for _, s := range use.Sources {
			comparison := fmt.Sprintf("%s on %s.%s", subject, s.SQL, s.Column)
			switch {
			case !slices.Contains(c.timed, tableColumn{s.Schema, s.Name, s.Column}):
				c.uncovered(comparison, "add that column to times of its table in postgres.tables")
			case use.NeedsUTC && !isUTC:
				c.uncovered(comparison+" in a local zone", "compare the column with a plain now()")
			}
		}
	}
	return nil
}

// uncovered reports a use of the clock. An operator who sets the ttl has chosen that delay.
func (c *check) uncovered(use, remedy string) {
	const format = "%s, so a value can be out of date until the ttl of %v ends; %s"
	ttl := c.kind.Cache().TTL
	if c.kind.HasOwnTTL() {
		c.note(format, use, ttl, remedy)
	} else {
		c.add("postgres.query", format+", or give the kind its own ttl", use, ttl, remedy)
	}
}
