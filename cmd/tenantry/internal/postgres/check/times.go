package check

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/depend"
)

// tableTime is a time of a table or a partition.
type tableTime struct {
	schema, table string
	kinds.Time
}

// times reports the columns of times that are missing, have a wrong type, or lack an index.
func (c *check) times(ctx context.Context, conn *pgconn.PgConn) error {
	for _, t := range c.kind.Tables() {
		err := c.entryTimes(ctx, conn, t)
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *check) entryTimes(ctx context.Context, conn *pgconn.PgConn, t kinds.Table) error {
	for _, at := range t.Times {
		if at.Period != "" {
			continue
		}
		err := c.timeColumn(ctx, conn, t, at)
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *check) timeColumn(ctx context.Context, conn *pgconn.PgConn, t kinds.Table,
	at kinds.Time) error {
	zone := conn.ParameterStatus("TimeZone")
	sql := `
		with recursive family(oid) as (
			select ` + t.OID() + `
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
	return postgres.Select(ctx, conn, sql, [][]byte{[]byte(at.Column)}, func(row [][]byte) error {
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
		if hasNoZone := string(row[7]) == "t"; hasNoZone && !postgres.IsUTC(zone) {
			c.noteAt(t.Place, "column %s of %s is a timestamp "+
				"without a zone, so nodes run the query in UTC, but the server's zone is %s; if the "+
				"application writes local time, as a default of now() does, rows end early or late: "+
				"change the type to timestamptz", column, table, zone)
		}
		return nil
	})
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
	needs, err := a.ClockNeeds(ctx)
	if err != nil {
		return err
	}
	var zone string
	err = c.query.Select(ctx, conn, nil, "show timezone", nil, func(row [][]byte) error {
		zone = string(row[0])
		return nil
	})
	if err != nil {
		return err
	}
	for _, use := range needs {
		subject := cmp.Or(use.Inside, "the query") + " uses " + use.Clock.Clock
		if use.IsPartial {
			c.uncovered(fmt.Sprintf("%s near `%.200s`", subject, use.Excerpt),
				depend.ClockAdvice+depend.ComputedTimeAdvice)
		}
		for _, t := range use.Times {
			isGiven := c.kind.HasPeriod(t.Time)
			comparison := subject
			place := "any table"
			if t.Period == "" {
				isGiven = slices.Contains(c.timed, tableTime{t.Table.Schema, t.Table.Name, t.Time})
				comparison += fmt.Sprintf(" on %s.%s", t.Table.SQL, t.Column)
				place = "its table"
			}
			switch {
			case !isGiven && c.kind.HasDerivedTables():
				c.uncovered(comparison, kinds.DeriveAgain)
			case !isGiven:
				c.uncovered(comparison, fmt.Sprintf("add `%s` to times of %s in postgres.tables",
					t.YAML(), place))
			case use.NeedsUTC && !postgres.IsUTC(zone):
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
		c.add("postgres.query", format+"; or give the kind its own ttl", use, ttl, remedy)
	}
}
