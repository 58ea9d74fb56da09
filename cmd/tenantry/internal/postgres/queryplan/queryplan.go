// Package queryplan reads the output of EXPLAIN. It asks no database, and keeps no state.
package queryplan

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// Node is a node in the output of EXPLAIN.
type Node struct {
	Type         string   `json:"Node Type"`
	Strategy     string   `json:"Strategy"`
	JoinType     string   `json:"Join Type"`
	Subplan      string   `json:"Subplan Name"`
	Relationship string   `json:"Parent Relationship"`
	Schema       string   `json:"Schema"`
	Table        string   `json:"Relation Name"`
	Alias        string   `json:"Alias"`
	Index        string   `json:"Index Name"`
	IndexCond    string   `json:"Index Cond"`
	Filter       string   `json:"Filter"`
	JoinFilter   string   `json:"Join Filter"`
	HashCond     string   `json:"Hash Cond"`
	MergeCond    string   `json:"Merge Cond"`
	Call         string   `json:"Function Call"`
	Rows         float64  `json:"Plan Rows"`
	Output       []string `json:"Output"`
	Plans        []Node   `json:"Plans"`
}

// Scan is the read of one table in a plan.
type Scan struct {
	Schema, Table, Alias string
	Index, IndexCond     string
	// Own is the condition with which the scan itself drops rows.
	Own string
	// filter is a condition that drops rows after the scan, and differs from read to read.
	filter string
	Rows   float64 // an estimate
}

// Scans returns the scans of a plan. The filter comes from the nodes above.
func (n *Node) Scans(filter string) (all []Scan) {
	if n.Relationship == "SubPlan" || n.Relationship == "InitPlan" {
		filter = ""
	}
	filter = cmp.Or(n.JoinFilter, n.HashCond, n.MergeCond, filter)
	if Varies(n.Filter, n.Alias) {
		filter = n.Filter
	}
	if n.Table != "" {
		index := n.indexScan()
		all = append(all, Scan{
			Schema: n.Schema, Table: n.Table, Alias: n.Alias, Index: index.Index,
			IndexCond: index.IndexCond, Own: n.Filter, filter: filter, Rows: n.Rows,
		})
	}
	for i := range n.Plans {
		all = append(all, n.Plans[i].Scans(filter)...)
	}
	return all
}

// indexScan returns the node that names the index of a scan. A bitmap scan has it further down.
func (n *Node) indexScan() *Node {
	for i := range n.Plans {
		if below := &n.Plans[i]; below.Relationship == "Outer" || below.Relationship == "Member" {
			return below.indexScan()
		}
	}
	return n
}

// Varies reports whether a condition has a parameter, or a column of another table.
func Varies(condition string, aliases ...string) bool {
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

// Unindexed returns the condition that lacks an index, or "". A B-tree is read whole unless the
// condition has its first column.
func (s *Scan) Unindexed(firstColumn string) string {
	if s.IndexCond == "" {
		return s.filter
	}
	tokens, _ := sqltext.Tokens(s.IndexCond)
	isFirst := func(t sqltext.Token) bool { return t.IsName() && t.Text == firstColumn }
	if firstColumn == "" || slices.ContainsFunc(tokens, isFirst) {
		return ""
	}
	return s.IndexCond
}

// IsUnion reports whether a node gets its rows from the branches of a union.
func (n *Node) IsUnion() bool {
	return strings.HasSuffix(n.Type, "Append") || (len(n.Plans) == 1 && n.Plans[0].IsUnion())
}

// Filters reports whether a condition without an index drops rows of a scan.
func (n *Node) Filters(alias string) bool {
	isFiltered := func(s Scan) bool { return s.Alias == alias && s.filter != "" }
	return slices.ContainsFunc(n.Scans(""), isFiltered)
}

// ComparesRows reports whether a node groups, ranks, or drops rows by comparing them.
func (n *Node) ComparesRows() bool {
	return slices.Contains([]string{"Aggregate", "Group", "Unique", "WindowAgg", "SetOp"}, n.Type)
}

// bound matches the comparison with a parameter that names no tenant, such as (select now()).
var bound = regexp.MustCompile(` [<>]=? (\$\d+|\(InitPlan )`)

// TakesValues reports whether a part of a plan has a parameter, or a column from outside.
func (n *Node) TakesValues() bool {
	var aliases, texts []string
	for nodes := []Node{*n}; len(nodes) > 0; nodes = append(nodes[1:], nodes[0].Plans...) {
		inner := &nodes[0]
		if inner.ComparesRows() { // HAVING comes after the work
			continue
		}
		aliases = append(aliases, inner.Alias)
		texts = append(texts, inner.IndexCond, inner.Filter, inner.JoinFilter, inner.Call)
		texts = append(texts, inner.Output...)
	}
	return Varies(bound.ReplaceAllString(strings.Join(texts, ", "), " "), aliases...)
}
