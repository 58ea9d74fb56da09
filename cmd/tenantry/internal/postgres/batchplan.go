package postgres

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/queryplan"
)

// batchStatement is a statement of [Query.batchSQL].
type batchStatement struct {
	sql    string
	arrays int
	plan   atomic.Pointer[batchPlan]
}

// batchPlan says how to send a batch.
//
// The planner sees no name of a batch, so it plans for an average tenant. Beside one large tenant,
// that plan may scan a table for each small one. Settings mostly prevent this, but they slow down
// a join with a group, so only a plan with a scan gets them.
type batchPlan struct {
	sql      string
	settings []string
	// isUnfit is set if no setting spares a large table. Single reads show the planner their names.
	isUnfit bool
	until   time.Time
}

// planOf returns the plan of a statement. It follows the statistics within planTTL.
func planOf(ctx context.Context, conn *pgconn.PgConn, t transaction,
	b *batchStatement) (*batchPlan, error) {
	if known := b.plan.Load(); known != nil && time.Now().Before(known.until) {
		return known, nil
	}
	empty := statement{sql: b.sql, parameters: slices.Repeat([][]byte{[]byte("{}")}, b.arrays)}
	usual, err := t.largestScan(ctx, conn, empty)
	if err != nil {
		return nil, err
	}
	p := &batchPlan{until: time.Now().Add(planTTL)}
	if usual.table != "" { // a small table may grow
		p.settings = lookUpSettings()
		t.settings = slices.Concat(t.settings, p.settings)
		forced, err := t.largestScan(ctx, conn, empty)
		if err != nil {
			return nil, err
		}
		if forced.isLarge() {
			p.settings = nil
			p.isUnfit = usual.isLarge()
		}
	}
	p.sql = fmt.Sprintf("%s /* %s */", b.sql, p.settings) // a kept plan ignores new settings
	b.plan.Store(p)
	return p, nil
}

// wholeScan is a table that a plan reads for any name.
type wholeScan struct {
	table string
	bytes int64
}

func (s wholeScan) isLarge() bool { return s.bytes >= LargeBytes }

// largestScan returns the largest whole scan in the plan of a statement, or the zero value.
func (t transaction) largestScan(ctx context.Context, conn *pgconn.PgConn,
	s statement) (largest wholeScan, _ error) {
	var plan queryplan.Node
	explain := explainInto(&plan, s.sql)
	explain.parameters = s.parameters
	if _, err := t.run(ctx, conn, []statement{explain}); err != nil {
		return largest, err
	}
	scans := plan.Scans("")
	names := make([][3]string, len(scans))
	for i, s := range scans {
		names[i] = [3]string{s.Schema, s.Table, s.Index}
	}
	list, err := json.Marshal(names)
	if err != nil {
		return largest, err
	}
	const sql = `select number - 1, coalesce(pg_partition_root(c.oid), c.oid::regclass), attname,
			pg_relation_size(case when indpred is null then c.oid else i.oid end)
		from json_array_elements($1) with ordinality as scans(names, number)
		join pg_namespace n on nspname = (names ->> 0)::name
		join pg_class c on c.relnamespace = n.oid and c.relname = (names ->> 1)::name
		left join pg_class i on i.relnamespace = n.oid and i.relname = (names ->> 2)::name
		left join pg_index on indexrelid = i.oid
		left join pg_attribute on attrelid = c.oid and attnum = indkey[0]
			and i.relam = (select oid from pg_am where amname = 'btree')`
	err = read(ctx, conn, lookUpSettings(), statement{sql, [][]byte{list}, func(row [][]byte) error {
		number, _ := strconv.Atoi(string(row[0]))
		bytes, _ := strconv.ParseInt(string(row[3]), 10, 64)
		if isWhole(&scans[number], string(row[2])) && bytes >= largest.bytes {
			largest = wholeScan{string(row[1]), bytes}
		}
		return nil
	}})
	return largest, err
}

// isWhole reports whether a scan has no index that narrows it. A condition such as
// status = 'active' may leave most rows.
func isWhole(s *queryplan.Scan, firstColumn string) bool {
	if s.IndexCond == "" || s.Unindexed(firstColumn) != "" {
		return true
	}
	return s.Rows > maxBatchRows && !queryplan.Varies(s.IndexCond, s.Alias)
}

// LargeScans returns the large tables that the statements of a node scan for a small tenant, with
// its settings and today's statistics.
func (q *Query) LargeScans(ctx context.Context, conn *pgconn.PgConn) (all []string, _ error) {
	s, err := q.shape(ctx, conn)
	if err != nil {
		return all, err
	}
	tenant := s.tenant.rareName()
	if tenant == "" {
		return all, nil
	}
	t := transaction{settings: s.footprint.settings(), limit: serverLimit(ctx, 95)}
	for _, key := range []string{"", s.key.rareName()} {
		if key == "" && !q.kind.Cache().Listed {
			continue
		}
		p, err := planOf(ctx, conn, t, s.statement(key != "" && !q.kind.PerTenant()))
		if err != nil {
			return all, err
		}
		if !p.isUnfit {
			continue
		}
		single := q.single(columns{s.tenant.column, s.key.column}, tenant, key)
		alone, err := t.largestScan(ctx, conn, single)
		if err != nil {
			return all, err
		}
		if alone.isLarge() {
			all = append(all, alone.table)
		}
	}
	return all, nil
}

// rareName returns a name that the type holds and few rows have, or "".
func (p *parameter) rareName() string {
	for _, name := range []string{"-1", "00000000-0000-0000-0000-000000000001"} {
		if p.holds(name) {
			return name
		}
	}
	return ""
}
