package postgres

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// tableTime is a time of a table or a partition.
type tableTime struct {
	schema, table string
	kinds.Time
}

// oidOf returns SQL for the ID of a table. It needs no right to the table's schema.
func oidOf(t kinds.Table) string {
	if t.Schema == "" {
		return "to_regclass(" + sqltext.Literal(t.Identifier()) + ")::oid"
	}
	return fmt.Sprintf("(select oid from pg_class where relname = %s and relnamespace = "+
		"to_regnamespace(%s))", sqltext.Literal(t.Name), sqltext.Literal(sqltext.Quote(t.Schema)))
}

// SetZone sets the time zone for all later reads of the kinds whose times need one. Otherwise the
// sessions of a pool could differ from each other, and from the proof. "" sets none.
func (d *Database) SetZone(name string) { d.zone.Store(name) }

var utcName = regexp.MustCompile(`(?i)^((etc/)?(utc|uct|gmt|universal|zulu)|<\+00>)([+-]?00?)?$`)

func isUTC(zone string) bool { return utcName.MatchString(zone) }

// setZone returns the statements that give a read its zone. That is UTC if a column of times has no
// zone. Each read asks the catalog, because a migration may change the type. A domain has the
// output function of its base type.
func (q *query) setZone(ctx context.Context, conn *pgconn.PgConn) (all []statement, _ error) {
	if q.kind.LacksTables() {
		return q.draftZone(ctx, conn)
	}
	if zone, _ := q.zone.Load().(string); zone != "" && q.kind.NeedsZone() {
		all = append(all, statement{sql: "set local timezone = " + sqltext.Literal(zone)})
	}
	var columns []string
	for _, t := range q.kind.Tables() {
		for _, name := range t.TimeColumns() {
			columns = append(columns,
				fmt.Sprintf("(attrelid = %s and attname = %s)", oidOf(t), sqltext.Literal(name)))
		}
	}
	if len(columns) == 0 {
		return all, nil
	}
	sql := "select from pg_attribute where (" + strings.Join(columns, " or ") + `)
		and (select typoutput from pg_type where oid = atttypid) = 'timestamp_out'::regproc
		having count(set_config('timezone', 'UTC', true)) < 0` // returns no row
	return append(all, statement{sql: sql}), nil
}

// times reports the columns of times that are missing, have a wrong type, or lack an index.
func (c *check) times(ctx context.Context, conn *pgconn.PgConn) error {
	for _, t := range c.kind.Tables() {
		for _, at := range t.Times {
			if at.Period != "" {
				continue
			}
			if err := c.timeColumn(ctx, conn, t, at); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *check) timeColumn(ctx context.Context, conn *pgconn.PgConn, t kinds.Table,
	at kinds.Time) error {
	zone := conn.ParameterStatus("TimeZone")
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
					or pg_get_expr(indpred, indrelid) = format('(%I IS NOT NULL)', attname))),
			typoutput = 'timestamp_out'::regproc
		from family join pg_class c using (oid) join pg_namespace n on n.oid = relnamespace
		left join pg_attribute on attrelid = c.oid and attname = $1
		left join pg_type t on t.oid = atttypid`
	return read(ctx, conn, nil, statement{sql, [][]byte{[]byte(at.Column)}, func(row [][]byte) error {
		c.timed = append(c.timed, tableTime{string(row[0]), string(row[1]), at})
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
		if hasNoZone := string(row[7]) == "t"; hasNoZone && !isUTC(zone) {
			c.report(t.Place, Finding{IsNote: true, Text: fmt.Sprintf("column %s of %s is a timestamp "+
				"without a zone, so nodes run the query in UTC, but the server's zone is %s; if the "+
				"application writes local time, as a default of now() does, rows end early or late: "+
				"change the type to timestamptz", column, table, zone)})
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
	covers, err := a.covers(ctx)
	if err != nil {
		return err
	}
	var zone string
	err = c.read(ctx, conn, nil, statement{"show timezone", nil, func(row [][]byte) error {
		zone = string(row[0])
		return nil
	}})
	if err != nil {
		return err
	}
	for _, use := range covers {
		subject := cmp.Or(use.Inside, "the query") + " uses " + use.Clock.Clock
		if use.isPartial {
			c.uncovered(fmt.Sprintf("%s near `%.200s`", subject, use.Excerpt), clockAdvice)
		}
		for _, t := range use.times {
			isGiven := c.kind.HasPeriod(t.Time)
			comparison := subject
			place := "any table"
			if t.Period == "" {
				isGiven = slices.Contains(c.timed, tableTime{t.table.Schema, t.table.Name, t.Time})
				comparison += fmt.Sprintf(" on %s.%s", t.table.SQL, t.Column)
				place = "its table"
			}
			switch {
			case !isGiven && c.kind.HasDerivedTables():
				c.uncovered(comparison, kinds.DeriveAgain)
			case !isGiven:
				c.uncovered(comparison, fmt.Sprintf("add `%s` to times of %s in postgres.tables",
					scalar(t.String()), place))
			case use.NeedsUTC && !isUTC(zone):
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
