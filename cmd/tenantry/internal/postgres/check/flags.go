package check

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/queryplan"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// This file advises partial indexes for flags. A flag is a condition such as u.is_staff, which
// picks the same rows for each tenant. No statistics spare a read the search for them.

// flags notes the large tables that a plan scans for a flag, and returns their names.
func (c *check) flags(ctx context.Context, conn *pgconn.PgConn,
	plan *queryplan.Node) (tables []string, _ error) {
	for _, s := range plan.Scans("") {
		if s.IndexCond != "" {
			continue
		}
		isLarge, err := isLarge(ctx, conn, &s)
		if err != nil {
			return nil, err
		}
		if !isLarge {
			continue
		}
		t, err := describeFlagged(ctx, conn, &s)
		if err != nil {
			return nil, err
		}
		join := s.Unindexed("")
		isCommon := t.rows > 0 && s.Rows > t.rows/2
		switch {
		case t.flagInOr(join) != "":
			c.note(lacksIndex, t.name, join, t.remedyOfJoin(join))
		case s.Own != "" && !isCommon:
			c.note(lacksIndex, t.name, t.unqualified(s.Own), t.remedyOfFlag(s.Own))
		default:
			continue
		}
		tables = append(tables, t.name)
	}
	return tables, nil
}

// flaggedTable has the facts for a partial index on the table of a scan.
type flaggedTable struct {
	name, alias string
	rows        float64  // by the statistics; 0 without them
	key         string   // the first column of the primary key as SQL, or ""
	stable      []string // the columns whose casts may depend on settings
	partial     []string // the conditions of its partial indexes
}

func describeFlagged(ctx context.Context, conn *pgconn.PgConn,
	s *queryplan.Scan) (*flaggedTable, error) {
	sql := fmt.Sprintf(`
		select 'name', coalesce(pg_partition_root(%[1]s), %[1]s::regclass)::text
		union all
		select 'rows', reltuples::text from pg_class where oid = %[1]s
			and exists (select from pg_stats where schemaname = $1 and tablename = $2)
		union all
		select 'key', quote_ident(attname) from pg_index
			join pg_attribute on attrelid = indrelid and attnum = indkey[0]
			where indrelid = %[1]s and indisprimary
		union all
		select 'stable', attname from pg_attribute join pg_type t on t.oid = atttypid
			where attrelid = %[1]s and typcategory in ('A', 'C', 'D', 'E', 'R', 'T')
		union all
		select 'partial', pg_get_expr(indpred, indrelid) from pg_index
			where indrelid = %[1]s and indpred is not null and indisvalid`,
		kinds.Table{Schema: s.Schema, Name: s.Table}.OID())
	t := &flaggedTable{alias: s.Alias}
	parameters := [][]byte{[]byte(s.Schema), []byte(s.Table)}
	err := postgres.Select(ctx, conn, sql, parameters, func(row [][]byte) error {
		switch value := string(row[1]); string(row[0]) {
		case "name":
			t.name = value
		case "rows":
			t.rows, _ = strconv.ParseFloat(value, 64)
		case "key":
			t.key = value
		case "stable":
			t.stable = append(t.stable, value)
		case "partial":
			t.partial = append(t.partial, bare(value))
		}
		return nil
	})
	return t, err
}

// remedyOfFlag returns the advice for a condition with which a scan itself drops rows.
func (t *flaggedTable) remedyOfFlag(condition string) string {
	index := t.partialIndex(condition)
	if index == "" {
		return generalRemedy
	}
	return "if few rows meet it, run: " + index
}

// remedyOfJoin returns the advice for a join's condition without an index. If it has a flag as one
// side of an OR, an index of the flag is rarely enough.
func (t *flaggedTable) remedyOfJoin(condition string) string {
	flag := t.flagInOr(condition)
	if flag == "" {
		return generalRemedy
	}
	remedy := "give each side of the OR its own branch of a union"
	if index := t.partialIndex(flag); index != "" {
		remedy += ", and run: " + index
	}
	return remedy
}

// flagInOr returns the first flag that is one side of an OR in a condition, or "".
func (t *flaggedTable) flagInOr(condition string) string {
	for _, part := range operands(condition, "and") {
		sides := operands(part, "or")
		if len(sides) == 1 || t.isConstant(part) {
			continue
		}
		for _, side := range sides {
			if t.isConstant(side) && t.firstColumn(side) != "" {
				return side
			}
		}
	}
	return ""
}

// partialIndex returns the statement that creates an index for the constant parts of a condition.
// It returns "" if PostgreSQL may refuse that index, or has it already.
func (t *flaggedTable) partialIndex(condition string) string {
	var parts []string
	for _, part := range operands(condition, "and") {
		if t.isConstant(part) {
			parts = append(parts, part)
		}
	}
	flag := strings.Join(parts, " AND ")
	column := t.firstColumn(flag)
	where := t.unqualified(flag)
	if column == "" || !t.isImmutable(flag) || slices.Contains(t.partial, where) {
		return ""
	}
	return fmt.Sprintf("create index on %s (%s) where %s", t.name, cmp.Or(t.key, column), where)
}

// isConstant reports whether a condition needs no parameter, other table, or clock.
func (t *flaggedTable) isConstant(condition string) bool {
	hasSubquery := slices.Contains(sqltext.Names(condition), "subplan")
	hasClock := len(sqltext.ClockUses(condition)) > 0
	return !hasSubquery && !hasClock && !queryplan.Varies(condition, t.alias)
}

// isImmutable reports whether an index may have a condition. It errs toward no. A plan writes no
// space between a function and its bracket, and puts brackets around a column that it converts.
func (t *flaggedTable) isImmutable(condition string) bool {
	functions := []string{"lower", "upper", "btrim", "coalesce"}
	settings := []string{"current_user", "current_role", "session_user", "user", "current_schema"}
	tokens, _ := sqltext.Tokens("(" + condition + " )))") // each token has its neighbors
	for i := 1; i+2 < len(tokens); i++ {
		name := tokens[i]
		next := tokens[i+1]
		isColumn := tokens[i-1].Is(".")
		isCall := name.IsName() && next.Is("(") && next.Start == name.End
		isCast := isColumn && next.Is(")") && tokens[i+2].Is(":")
		switch {
		case isCall && !slices.Contains(functions, name.Text),
			isCast && slices.Contains(t.stable, name.Text),
			name.Type == sqltext.Word && !isColumn && slices.Contains(settings, name.Text):
			return false
		}
	}
	return true
}

// columns returns the tokens of the table's columns in a condition: the alias, and the name.
func (t *flaggedTable) columns(condition string) (all [][2]sqltext.Token) {
	tokens, _ := sqltext.Tokens(condition)
	for i := 0; i+2 < len(tokens); i++ {
		isType := i > 0 && tokens[i-1].Is(":")
		if tokens[i].IsName() && tokens[i].Text == t.alias && tokens[i+1].Is(".") && !isType {
			all = append(all, [2]sqltext.Token{tokens[i], tokens[i+2]})
		}
	}
	return all
}

// firstColumn returns the SQL of the table's first column in a condition, or "".
func (t *flaggedTable) firstColumn(condition string) string {
	columns := t.columns(condition)
	if len(columns) == 0 {
		return ""
	}
	name := columns[0][1]
	return condition[name.Start:name.End]
}

// unqualified returns a condition without the table's alias and without outer brackets.
func (t *flaggedTable) unqualified(condition string) string {
	for _, column := range slices.Backward(t.columns(condition)) {
		condition = condition[:column[0].Start] + condition[column[1].Start:]
	}
	return bare(condition)
}

// operands splits a plan's condition at its outermost operator, if that is the given one.
func operands(condition, operator string) (all []string) {
	inner := bare(condition)
	tokens, _ := sqltext.Tokens(inner)
	var depth, start int
	for _, t := range tokens {
		switch {
		case t.Is("("):
			depth++
		case t.Is(")"):
			depth--
		case depth == 0 && t.Type == sqltext.Word && t.Text == operator:
			all = append(all, strings.TrimSpace(inner[start:t.Start]))
			start = t.End
		}
	}
	if len(all) == 0 {
		return []string{condition}
	}
	return append(all, strings.TrimSpace(inner[start:]))
}

// bare removes the brackets around a whole condition.
func bare(condition string) string {
	if !strings.HasPrefix(condition, "(") || !strings.HasSuffix(condition, ")") {
		return condition
	}
	inner := condition[1 : len(condition)-1]
	if _, err := sqltext.Fragment(strings.ReplaceAll(inner, "$", "")); err != nil {
		return condition // as in (a) = (b)
	}
	return inner
}
