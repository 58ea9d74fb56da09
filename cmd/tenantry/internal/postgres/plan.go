package postgres

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// planNode is a node in the output of EXPLAIN.
type planNode struct {
	Type         string     `json:"Node Type"`
	Strategy     string     `json:"Strategy"`
	JoinType     string     `json:"Join Type"`
	Subplan      string     `json:"Subplan Name"`
	Relationship string     `json:"Parent Relationship"`
	Schema       string     `json:"Schema"`
	Table        string     `json:"Relation Name"`
	Alias        string     `json:"Alias"`
	Index        string     `json:"Index Name"`
	IndexCond    string     `json:"Index Cond"`
	Filter       string     `json:"Filter"`
	JoinFilter   string     `json:"Join Filter"`
	HashCond     string     `json:"Hash Cond"`
	MergeCond    string     `json:"Merge Cond"`
	Call         string     `json:"Function Call"`
	Rows         float64    `json:"Plan Rows"`
	Output       []string   `json:"Output"`
	Plans        []planNode `json:"Plans"`
}

// scan is the read of one table in a plan.
type scan struct {
	schema, table, alias string
	index, indexCond     string
	// filter is a condition that drops rows after the scan, and differs from read to read.
	filter string
	rows   float64 // an estimate
}

// scans returns the scans of a plan. The filter comes from the nodes above.
func (n *planNode) scans(filter string) (all []scan) {
	if n.Relationship == "SubPlan" || n.Relationship == "InitPlan" {
		filter = ""
	}
	filter = cmp.Or(n.JoinFilter, n.HashCond, n.MergeCond, filter)
	if varies(n.Filter, n.Alias) {
		filter = n.Filter
	}
	if n.Table != "" {
		index := n.indexScan()
		all = append(all, scan{n.Schema, n.Table, n.Alias, index.Index, index.IndexCond, filter, n.Rows})
	}
	for i := range n.Plans {
		all = append(all, n.Plans[i].scans(filter)...)
	}
	return all
}

// indexScan returns the node that names the index of a scan. A bitmap scan has it further down.
func (n *planNode) indexScan() *planNode {
	for i := range n.Plans {
		if below := &n.Plans[i]; below.Relationship == "Outer" || below.Relationship == "Member" {
			return below.indexScan()
		}
	}
	return n
}

// varies reports whether a condition has a parameter, or a column of another table.
func varies(condition string, aliases ...string) bool {
	tokens, _ := sqltext.Tokens(condition)
	for i, t := range tokens {
		isTable := t.IsName() && i+2 < len(tokens) && tokens[i+1].Is(".") && !isNumber(t.Text)
		isSchema := (i > 0 && tokens[i-1].Is(":")) || (i+3 < len(tokens) && tokens[i+3].Is("("))
		isOther := isTable && !isSchema && !slices.Contains(aliases, t.Text)
		if t.Type == sqltext.Parameter || t.Text == "initplan" || isOther {
			return true
		}
	}
	return false
}

func isNumber(text string) bool { return strings.Trim(text, "0123456789") == "" }

// lookUpSettings make the planner look up each row by an index, if it can.
func lookUpSettings() []string {
	return []string{useIndexes, "enable_hashjoin=off", "enable_mergejoin=off"}
}

// planSettings make the planner use each index that it can, as it would for large tables.
func planSettings() []string { return append(lookUpSettings(), "enable_material=off") }

// explain returns the statement that fills in the plan of a query.
func (n *planNode) explain(sql string) statement {
	plans := [1]struct {
		Plan *planNode `json:"Plan"`
	}{{n}}
	decode := func(row [][]byte) error { return json.Unmarshal(row[0], &plans) }
	return statement{"explain (verbose, format json) " + sql, nil, decode}
}

// unwatched returns the tables that the query reads, and that the kind's tables lack.
func (q *query) unwatched(ctx context.Context, conn *pgconn.PgConn) ([]scannedTable, error) {
	if len(q.kind.Tables()) == 0 {
		return nil, nil
	}
	var plan planNode
	if err := q.read(ctx, conn, planSettings(), plan.explain("select item"+q.from())); err != nil {
		return nil, err
	}
	var all []scannedTable
	for _, s := range plan.scans("") {
		t, err := q.describeScan(ctx, conn, &s)
		if err != nil {
			return nil, err
		}
		isKnown := slices.ContainsFunc(all, func(o scannedTable) bool { return o.name == t.name })
		if !t.isWatched && !isKnown {
			all = append(all, t)
		}
	}
	return all, nil
}

// Hidden returns a table that a kind's query reads through a view or a function, and that the
// kind's tables lack, or "". A migration can add such a table unnoticed. A table that the query
// names itself does not count, because its author may have left it out on purpose.
func Hidden(ctx context.Context, conn *pgconn.PgConn, k *kinds.Kind) (string, error) {
	q := &query{new(Database), k}
	f, _, err := q.footprint(ctx, conn)
	if err != nil {
		return "", err
	}
	planned := sync.OnceValues(func() ([]scannedTable, error) { return q.unwatched(ctx, conn) })
	for _, behind := range f.Behind {
		t, err := q.describeScan(ctx, conn, &scan{schema: behind.Schema, table: behind.Table})
		switch {
		case err != nil:
			return "", err
		case t.isWatched:
			continue
		case behind.InFunction:
			return t.name, nil
		}
		// The planner leaves out a table of a view if the query needs nothing from it.
		unwatched, err := planned()
		if err != nil {
			return "", err
		}
		if slices.ContainsFunc(unwatched, func(o scannedTable) bool { return o.name == t.name }) {
			return t.name, nil
		}
	}
	return "", nil
}

// unindexed returns the condition that lacks an index, or "". A B-tree is read whole unless the
// condition has its first column.
func (s *scan) unindexed(firstColumn string) string {
	if s.indexCond == "" {
		return s.filter
	}
	tokens, _ := sqltext.Tokens(s.indexCond)
	isFirst := func(t sqltext.Token) bool { return t.IsName() && t.Text == firstColumn }
	if firstColumn == "" || slices.ContainsFunc(tokens, isFirst) {
		return ""
	}
	return s.indexCond
}

// scannedTable describes the table of a scan, from the catalog.
type scannedTable struct {
	name            string // of the root, for a partition
	canHaveTriggers bool
	isWatched       bool   // it or a parent is among the kind's tables
	firstColumn     string // of the index, if that is a B-tree over a plain column
}

// describeScan needs no right to the table's schema, which a view may hide.
func (q *query) describeScan(ctx context.Context, conn *pgconn.PgConn,
	s *scan) (t scannedTable, err error) {
	const sql = `
		with recursive scanned as (
			select c.oid, relkind from pg_class c join pg_namespace n on n.oid = relnamespace
			where nspname = $1 and relname = $2
		), family(oid) as (
			select oid from scanned
			union select inhparent from pg_inherits join family on inhrelid = family.oid
		)
		select coalesce(pg_partition_root(c.oid), c.oid::regclass), c.relkind = 'r',
			exists (select from family join pg_class f using (oid)
				join pg_namespace n on n.oid = f.relnamespace
				join json_to_recordset($3) as watched("Schema" name, "Name" name) on "Name" = f.relname
				where "Schema" = nspname or ("Schema" = '' and pg_table_is_visible(f.oid))),
			(select attname from pg_index
				join pg_class i on i.oid = indexrelid
				join pg_am on pg_am.oid = i.relam and amname = 'btree'
				join pg_attribute on attrelid = indrelid and attnum = indkey[0]
				where indrelid = c.oid and i.relname = $4)
		from scanned c`
	watched, err := json.Marshal(append([]kinds.Table{}, q.kind.Tables()...))
	if err != nil {
		return t, err
	}
	parameters := [][]byte{[]byte(s.schema), []byte(s.table), watched, []byte(s.index)}
	err = read(ctx, conn, nil, statement{sql, parameters, func(row [][]byte) error {
		t = scannedTable{string(row[0]), string(row[1]) == "t", string(row[2]) == "t", string(row[3])}
		return nil
	}})
	return t, err
}

// largeBytes is the size of a few thousand rows.
const largeBytes = 256 << 10

// isLarge measures the table with all its partitions, or else the partial index of the scan. It
// needs no statistics.
func (s *scan) isLarge(ctx context.Context, conn *pgconn.PgConn) (isLarge bool, err error) {
	sql := fmt.Sprintf(`select %d <= coalesce(
		(select pg_relation_size(indexrelid) from pg_index where indexrelid = %s and indpred is not null),
		(select sum(pg_relation_size(relid)) from pg_partition_tree(pg_partition_root(%s))),
		pg_relation_size(%[3]s))`, largeBytes,
		oidOf(kinds.Table{Schema: s.schema, Name: s.index}),
		oidOf(kinds.Table{Schema: s.schema, Name: s.table}))
	err = read(ctx, conn, nil, statement{sql, nil, func(row [][]byte) error {
		isLarge = string(row[0]) == "t"
		return nil
	}})
	return isLarge, err
}
