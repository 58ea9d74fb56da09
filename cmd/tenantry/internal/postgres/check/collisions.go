package check

import (
	"context"
	_ "embed"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/derive"
)

// collisions notes a union in which site 1 and organization 1 would be the same tenant.
func (c *check) collisions(ctx context.Context, conn *pgconn.PgConn) error {
	a, err := c.analysisOn(ctx, conn)
	if err != nil {
		return err
	}
	branches := a.IntegerTenants()
	if len(branches) < 2 {
		return nil
	}
	name := func(s derive.Source) string { return s.SQL + "." + s.Relation.Column(s.Column).SQL }
	var earlier [][]numbering
	for _, sources := range branches {
		found, err := numberingsOf(ctx, conn, sources)
		if postgres.IsDenied(err) { // the catalog is closed
			return nil
		}
		if err != nil {
			return err
		}
		i := slices.IndexFunc(earlier, func(other []numbering) bool { return !areRelated(other, found) })
		if i >= 0 {
			c.note("a union takes its tenants from the unrelated integer keys %s and %s, so equal "+
				"numbers collide in one tenant and share its rights; give one a prefix in all kinds, as in "+
				"'site-' || id, with an index on that expression; if both name the same thing, add a "+
				"foreign key", name(branches[i][0]), name(sources[0]))
			return nil
		}
		earlier = append(earlier, found)
	}
	return nil
}

// numbering is a column that shows what an integer identifies.
type numbering struct {
	id string
	// noun is "org" for both orgs.id and members.org_id.
	noun string
	// isKey is set if the column surely identifies the rows of its own table.
	isKey bool
}

//go:embed numbering.sql
var numberingSQL string

var nounEnding = regexp.MustCompile(`(ies|y|s)?_?(id)?$|_`)

func numberingsOf(ctx context.Context, conn *pgconn.PgConn,
	sources []derive.Source) ([]numbering, error) {
	var all []numbering
	keep := func(row [][]byte) error {
		noun := nounEnding.ReplaceAllString(strings.ToLower(string(row[1])), "")
		all = append(all, numbering{id: string(row[0]), noun: noun, isKey: string(row[2]) == "t"})
		return nil
	}
	for _, s := range sources {
		parameters := [][]byte{[]byte(s.Schema), []byte(s.Name), []byte(s.Column)}
		if err := postgres.Select(ctx, conn, numberingSQL, parameters, keep); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// areRelated compares the keys behind two integers. Many schemas have no foreign keys, so without a
// key on both sides, it compares their names.
func areRelated(left, right []numbering) bool {
	isKey := func(n numbering) bool { return n.isKey }
	haveKeys := slices.ContainsFunc(left, isKey) && slices.ContainsFunc(right, isKey)
	for _, a := range left {
		for _, b := range right {
			isSameKey := a.isKey && a.id == b.id
			isAlike := strings.Contains(a.noun, b.noun) || strings.Contains(b.noun, a.noun)
			if isSameKey || (!haveKeys && isAlike) {
				return true
			}
		}
	}
	return false
}
