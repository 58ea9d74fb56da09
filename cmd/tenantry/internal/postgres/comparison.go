package postgres

import (
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/derive"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// likeness is the result of comparing an entry of the file with the derived one.
type likeness int

// From the best to the worst.
const (
	covers    likeness = iota // it names at least as much
	copied                    // it uses a column that many tables repeat, such as org_id
	uncertain                 // its author may know more than the derivation
	differs                   // it is wrong, unless rows show otherwise
	mistaken                  // it is wrong, even if single rows do not show that
)

// comparison judges an entry without reading rows.
type comparison struct {
	*analysis
	derived *Derivation
	right   *Entry
	file    []kinds.Table // all entries of the kind
}

func (c *comparison) judge(ctx context.Context, given kinds.Table) likeness {
	var tenants, keys derive.Naming
	for _, e := range c.derived.Entries {
		tenants, keys = append(tenants, e.tenant...), append(keys, e.key...)
	}
	like := c.expression(ctx, given.Key, c.right.key, keys)
	if given.Tenant != c.right.Tenant || given.NullIsAll != c.right.NullIsAll {
		like = max(like, c.tenant(ctx, given, tenants))
	}
	isOther := func(t kinds.Table) bool { return !c.isBasic(ctx, t) }
	if like > copied && c.hasUnsafeLookUp(ctx, given) && slices.ContainsFunc(c.file, isOther) {
		return mistaken
	}
	if c.isBasic(ctx, given) {
		like = covers
	}
	if c.right.function != "" {
		return max(like, uncertain)
	}
	return like
}

// isBasic reports whether an entry covers the one in [derive.Result.Basic].
func (c *comparison) isBasic(ctx context.Context, given kinds.Table) bool {
	table, err := c.find(ctx, given.Schema, given.Name)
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
func (c *comparison) tenant(ctx context.Context, entry kinds.Table, all derive.Naming) likeness {
	like := c.expression(ctx, entry.Tenant, c.right.tenant, all)
	if !c.right.nullIsAll || entry.Tenant == "" || (entry.NullIsAll && like <= copied) {
		return like
	}
	given, _ := c.normalize(ctx, c.right.relation, entry.Tenant, c.right.tenant)
	switch {
	case like <= copied, len(given) == 1 && slices.Contains(c.right.tenant, given[0]):
		return mistaken // it misses the rows with NULL
	case len(given) == 0:
		return uncertain // its look-up may list all tenants for them
	}
	return like
}

var limitOne = regexp.MustCompile(`(?i)\s+limit\s+1\s*\)$`)

// normalize returns the SQL for a tenant or a key in the words of the derivation, if it can. It
// also reports whether the SQL names at least as much as the derived one.
func (c *comparison) normalize(ctx context.Context, table *relation, sql string,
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
	derived, all derive.Naming) likeness {
	given, isCovering := c.normalize(ctx, c.right.relation, sql, derived)
	isLookUp := slices.Contains(namesIn(sql), "select")
	switch {
	case isCovering:
		return covers
	case isColumn(given):
		return c.column(given[0], derived, all)
	case isLookUp && isColumn(derived):
		return mistaken
	case isLookUp && len(derived) > 0:
		return differs
	}
	return uncertain
}

func isColumn(n derive.Naming) bool {
	return len(n) == 1 && n[0].Result == "" && !strings.ContainsAny(n[0].Input, "(|>")
}

// column judges an expression that is a column of the changed row.
func (c *comparison) column(given derive.Expression, derived, all derive.Naming) likeness {
	isCopy := slices.Contains(all, given) && given.Input != "changed.id"
	hasNoPath := len(c.right.tenant)+len(c.right.key) == 0
	// The migration lets the node read each column that a query uses.
	readable := c.right.relation.Readable
	isUnused := len(readable) > 0 &&
		!slices.Contains(readable, strings.TrimPrefix(given.Input, "changed."))
	switch {
	case isColumn(derived), len(derived) == 1 && derived[0].Input == given.Input:
		return mistaken
	case c.right.isRepeated && !hasNoPath:
		return differs
	case slices.Contains(derived, given): // only one branch of a union
		return uncertain
	case isCopy && len(derived) > 0:
		return copied
	case isCopy, hasNoPath && c.right.function != "", (hasNoPath || len(all) == 0) && !isUnused:
		return uncertain
	}
	return differs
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
