package check

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/depend"
	"github.com/tenantry/tenantry/subscriber"
)

const (
	// sampleRows is the number of rows of a query that a check turns into values.
	sampleRows = 1000
	// sampleItems is the number of those rows that it reads again as items.
	sampleItems = 20
)

// Run runs the queries as a node would, and inspects their plans and rows. It fails only if the
// database is unreachable.
func Run(ctx context.Context, d *postgres.Database,
	set *kinds.Set) (all []postgres.Finding, err error) {
	for _, k := range set.Kinds() {
		query := d.Query(k)
		c := &check{db: d, set: set, name: k.Name(), kind: k, query: query, sql: query.SQL()}
		steps := []func(context.Context, *pgconn.PgConn) error{c.spellings}
		if k.HasTimes() {
			steps = append(steps, c.times)
		}
		if k.Query() != "" {
			steps = append(steps, c.indexes, c.clock, c.sample, c.items, c.entries,
				c.collisions, c.duplicates, c.unread, c.roles)
		}
		steps = append(steps, c.lookUps, c.directories)
		for _, step := range steps {
			err := d.Step(ctx, step)
			if errors.Is(err, origin.ErrNoConnection) {
				return nil, err
			}
			if errors.Is(err, errReported) {
				break
			}
			if err != nil {
				c.add("postgres.query", "the query fails: %v", err)
				break
			}
		}
		all = append(all, c.found...)
	}
	return all, ctx.Err()
}

// check is the check of one kind.
type check struct {
	db    *postgres.Database
	set   *kinds.Set
	name  string // of the kind
	kind  *kinds.Kind
	query *postgres.Query
	sql   postgres.SQL

	held     []heldRole
	mistakes [kinds.Mistakes]bool // that have a note
	// analyzed is nil until a step needs it.
	analyzed *depend.Analysis
	// some are the tenants and keys of a few rows.
	some [][2]string
	// timed has the times, also in each partition.
	timed []tableTime
	found []postgres.Finding
}

func (c *check) add(key, format string, args ...any) {
	c.report(c.kind.Place(key), postgres.Finding{Text: fmt.Sprintf(format, args...)})
}

func (c *check) addAt(t kinds.Table, format string, args ...any) {
	c.report(t.Place, postgres.Finding{Text: fmt.Sprintf(format, args...)})
}

func (c *check) note(format string, args ...any) {
	c.noteAt(c.kind.Place("postgres.query"), format, args...)
}

func (c *check) noteAt(place, format string, args ...any) {
	c.report(place, postgres.Finding{Text: fmt.Sprintf(format, args...), IsNote: true})
}

// report keeps a finding once, however many partitions have it.
func (c *check) report(place string, f postgres.Finding) {
	f.Kind = c.name
	f.Place = place
	if !slices.Contains(c.found, f) {
		c.found = append(c.found, f)
	}
}

// analysisOn returns the analysis that all steps share, on the connection of this step.
func (c *check) analysisOn(ctx context.Context,
	conn *pgconn.PgConn) (_ *depend.Analysis, err error) {
	if c.analyzed == nil {
		c.analyzed, err = depend.Analyze(ctx, conn, c.kind)
		return c.analyzed, err
	}
	c.analyzed.SetConn(conn)
	return c.analyzed, nil
}

// sample reports the first row that a node could not use, and the first that no client can ask for.
func (c *check) sample(ctx context.Context, conn *pgconn.PgConn) error {
	var rows int
	var unusable, unreachable bool
	sql := fmt.Sprintf("%s limit %d", c.sql.Selection, sampleRows)
	settings := postgres.EndAfter(c.db.SampleLimit())
	err := c.query.Select(ctx, conn, settings, sql, nil, func(row [][]byte) error {
		if row[0] == nil && row[1] != nil {
			c.note("the query has rows without a tenant, which count for nobody; filter them out, or " +
				"join them to each tenant")
		}
		if row[0] == nil || row[1] == nil {
			return nil
		}
		rows++
		tenant, key := c.query.Names(row)
		if subscriber.IsTenant(tenant) && key != "" && len(c.some) < sampleItems {
			c.some = append(c.some, [2]string{tenant, key})
		}
		if !subscriber.IsTenant(tenant) && !unreachable {
			unreachable = true
			c.note("no client can ask for the tenant %.80q; a name has 1 to 64 "+
				"letters, digits, '.', '_', and '-'", tenant)
		}
		value, err := c.kind.Value(tenant, key, c.query.Document(row))
		c.noteRoles(tenant, key, value)
		c.kind.EachWarning(tenant, key, value, c.noteMistake)
		if err != nil && !unusable {
			unusable = true
			c.add("postgres.query", "%v; the key %.80q of tenant %.80q has the columns %.200s", err, key,
				tenant, row[2])
		}
		return nil
	})
	if err == nil && rows == 0 {
		c.note("the query returns no rows, so no item exists")
	}
	return c.excuseTimeout(err, "checking their values")
}

// items reports a row that the read of its item does not find. The application may have deleted it
// since the sample, so the fault must show in new samples too.
func (c *check) items(ctx context.Context, conn *pgconn.PgConn) error {
	const maxSamples = 4
	for samples := 1; ; samples++ {
		item, err := c.missingItem(ctx, conn)
		if item == nil {
			return c.excuseTimeout(err, "reading single items")
		}
		if samples == maxSamples {
			c.add("postgres.query", "the query has the key %.80q of tenant %.80q, but a read of that item "+
				"finds nothing; cast its names to text", item[1], item[0])
			return nil
		}
		c.some = nil
		if err := c.sample(ctx, conn); err != nil {
			return err
		}
	}
}

// missingItem returns the first item of the sample that a read does not find, or nil.
func (c *check) missingItem(ctx context.Context, conn *pgconn.PgConn) (*[2]string, error) {
	for _, item := range c.some {
		isFound, err := c.query.Exists(ctx, conn, item[0], item[1])
		if err != nil {
			return nil, err
		}
		if !isFound {
			return &item, nil
		}
	}
	return nil, nil
}

// excuseTimeout turns the timeout of a step that reads all tenants into a note. No node does that.
func (c *check) excuseTimeout(err error, doing string) error {
	if !postgres.IsCanceled(err) {
		return err
	}
	c.note("the rows of all tenants take too long; gave up %s", doing)
	return nil
}
