package depend

import (
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/derive"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// Likeness is the result of comparing an entry of the file with the derived one.
type Likeness int

// From the best to the worst.
const (
	Covers    Likeness = iota // it names at least as much
	Copied                    // it uses a column that many tables repeat, such as org_id
	Uncertain                 // its author may know more than the derivation
	Differs                   // it is wrong, unless rows show otherwise
	Mistaken                  // it is wrong, even if single rows do not show that
)

// comparison judges an entry without reading rows.
type comparison struct {
	*Analysis
	derived *Derivation
	right   *Entry
	file    []kinds.Table // all entries of the kind
}

func (c *comparison) judge(ctx context.Context, given kinds.Table) Likeness {
	var tenants, keys derive.Naming
	for _, e := range c.derived.Entries {
		tenants, keys = append(tenants, e.tenant...), append(keys, e.key...)
	}
	like := c.expression(ctx, given.Key, c.right.key, keys)
	if given.Tenant != c.right.Tenant || given.NullIsAll != c.right.NullIsAll {
		like = max(like, c.tenant(ctx, given, tenants))
	}
	isOther := func(t kinds.Table) bool { return !c.isBasic(ctx, t) }
	if like > Copied && c.hasUnsafeLookUp(ctx, given) && slices.ContainsFunc(c.file, isOther) {
		return Mistaken
	}
	if c.isBasic(ctx, given) {
		like = Covers
	}
	if like == Differs && c.right.isComputed { // its author may know that a column has the same text
		like = Uncertain
	}
	if c.right.function != "" {
		return max(like, Uncertain)
	}
	return like
}

// isBasic reports whether an entry covers the one in [derive.Result.Basic].
func (c *comparison) isBasic(ctx context.Context, given kinds.Table) bool {
	table, err := c.Find(ctx, given.Schema, given.Name)
	if err != nil {
		return false
	}
	basic := new(derive.Table)
	for _, t := range c.Basic {
		if t.Relation == &table.Relation {
			basic = t
		}
	}
	_, hasTenant := c.normalize(ctx, table, given.Tenant, basic.Tenant)
	_, hasKey := c.normalize(ctx, table, given.Key, basic.Key)
	return hasTenant && hasKey
}

// tenant judges the tenant of an entry together with its null_tenant.
func (c *comparison) tenant(ctx context.Context, entry kinds.Table, all derive.Naming) Likeness {
	like := c.expression(ctx, entry.Tenant, c.right.tenant, all)
	if !c.right.nullIsAll || entry.Tenant == "" || (entry.NullIsAll && like <= Copied) {
		return like
	}
	given, _ := c.normalize(ctx, c.right.relation, entry.Tenant, c.right.tenant)
	switch {
	case like <= Copied, len(given) == 1 && slices.Contains(c.right.tenant, given[0]):
		return Mistaken // it misses the rows with NULL
	case len(given) == 0:
		return Uncertain // its look-up may list all tenants for them
	}
	return like
}

var limitOne = regexp.MustCompile(`(?i)\s+limit\s+1\s*\)$`)

// normalize returns the SQL for a tenant or a key in the words of the derivation, if it can. It
// also reports whether the SQL names at least as much as the derived one.
func (c *comparison) normalize(ctx context.Context, table *Relation, sql string,
	derived derive.Naming) (given derive.Naming, isCovering bool) {
	if len(derived) == 1 && !derived[0].MayBeMany {
		sql = limitOne.ReplaceAllString(sql, ")")
	}
	given = derive.Normalize(c.catalog(ctx), &table.Relation, sql)
	isSame := sql == derived.String() || (len(given) > 0 && slices.Equal(given, derived))
	return given, sql == "" || isSame
}

// expression judges the SQL for a tenant or a key. All has the derived expressions of all tables.
func (c *comparison) expression(ctx context.Context, sql string,
	derived, all derive.Naming) Likeness {
	given, isCovering := c.normalize(ctx, c.right.relation, sql, derived)
	isLookUp := slices.Contains(sqltext.Names(sql), "select")
	switch {
	case isCovering:
		return Covers
	case isColumn(given):
		return c.column(given[0], derived, all)
	case isLookUp && isColumn(derived):
		return Mistaken
	case isLookUp && len(derived) > 0:
		return Differs
	}
	return Uncertain
}

func isColumn(n derive.Naming) bool {
	return len(n) == 1 && n[0].Result == "" && !strings.ContainsAny(n[0].Input, "(|>:")
}

// column judges an expression that is a column of the changed row.
func (c *comparison) column(given derive.Expression, derived, all derive.Naming) Likeness {
	isCopy := slices.Contains(all, given) && given.Input != "changed.id"
	hasNoPath := len(c.right.tenant)+len(c.right.key) == 0
	// The migration lets the node read each column that a query uses.
	readable := c.right.relation.Readable
	isUnused := len(readable) > 0 &&
		!slices.Contains(readable, strings.TrimPrefix(given.Input, "changed."))
	switch {
	case isColumn(derived), len(derived) == 1 && derived[0].Input == given.Input:
		return Mistaken
	case c.right.isRepeated && !hasNoPath:
		return Differs
	case slices.Contains(derived, given): // only one branch of a union
		return Uncertain
	case isCopy && len(derived) > 0:
		return Copied
	case isCopy, hasNoPath && c.right.function != "", (hasNoPath || len(all) == 0) && !isUnused:
		return Uncertain
	}
	return Differs
}

// hasUnsafeLookUp reports whether a commit can change a row and the way to its items unnoticed.
// That is so if a look-up reads a table without an entry, or one whose look-ups lead back.
func (c *comparison) hasUnsafeLookUp(ctx context.Context, given kinds.Table) bool {
	for reached, i := []kinds.Table{given}, 0; i < len(reached); i++ {
		for _, sql := range []string{reached[i].Tenant, reached[i].Key} {
			read, err := derive.Query(c.catalog(ctx), sqltext.Rows(sql))
			if err != nil { // also for no SQL
				continue
			}
			for _, table := range read.Tables {
				isIt := func(t kinds.Table) bool {
					return t.Name == table.Name && (t.Schema == "" || t.Schema == table.Schema)
				}
				switch next := slices.IndexFunc(c.file, isIt); {
				case next < 0 && i == 0, isIt(given) && i > 0:
					return true
				case next >= 0 && !slices.ContainsFunc(reached, isIt):
					reached = append(reached, c.file[next])
				}
			}
		}
	}
	return false
}
