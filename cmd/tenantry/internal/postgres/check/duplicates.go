package check

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
)

// duplicates reports the first key whose rows differ, and do not add up. It looks at all rows, or
// else at the first ones.
func (c *check) duplicates(ctx context.Context, conn *pgconn.PgConn) error {
	all := "select item.*" + c.sql.From //nolint:unqueryvet // the kind chooses the columns
	err := c.duplicatesAmong(ctx, conn, "not materialized ("+all+")")
	if postgres.IsCanceled(err) {
		err = c.duplicatesAmong(ctx, conn, "materialized ("+all+" limit 50000)")
	}
	return c.excuseTimeout(err, "looking for keys with several rows")
}

// duplicatesAmong gets the rows as the body of a CTE. The server finds the repeated keys, but only
// the kind knows which columns count.
func (c *check) duplicatesAmong(ctx context.Context, conn *pgconn.PgConn, rows string) error {
	sql := fmt.Sprintf(`with "#rows" as %[1]s select %[2]s, "#count" from "#rows" item
		join (select %[3]s, count(*) from "#rows" item group by 1, 2 having count(*) > 1)
			as repeated("#tenant", "#key", "#count") on (%[3]s) = ("#tenant", "#key")`,
		rows, c.sql.SelectList, c.sql.Item)

	items := make(map[[2]string]kinds.ItemRows)
	isFound := false
	settings := postgres.EndAfter(c.db.SampleLimit())
	err := c.query.Select(ctx, conn, settings, sql, nil, func(row [][]byte) error {
		if isFound {
			return nil
		}
		tenant, key := c.query.Names(row)
		seen := items[[2]string{tenant, key}]
		document := c.query.Document(row)
		seen.Add(c.kind, tenant, key, document)
		items[[2]string{tenant, key}] = seen
		var fault string
		switch {
		case seen.AreAmbiguous():
			fault = "different documents"
		case c.lacksPermissions(tenant, key, document):
			fault = "no usable list of permissions"
		default:
			return nil
		}
		isFound = true
		c.add("postgres.query", "the query has %s rows for the key %.80q of tenant %.80q, with %s; if "+
			"each has a part of a list, group them, as with array_agg(permission order by permission) "+
			"as permissions; otherwise filter out old rows, choose one with distinct on, or replace a "+
			"join with array(select ...)", row[3], key, tenant, fault)
		return nil
	})
	if isFound {
		return nil
	}
	return err
}

// lacksPermissions reports whether a row of a role or a plan is unusable, as it is with a single
// permission in place of a list.
func (c *check) lacksPermissions(tenant, key string, document []byte) bool {
	if c.kind.Name() != "role" && c.kind.Name() != "plan" {
		return false
	}
	_, err := c.kind.Value(tenant, key, document)
	return err != nil
}
