package postgres

import (
	"context"
	"fmt"

	"github.com/cespare/xxhash/v2"
	"github.com/jackc/pgx/v5/pgconn"
)

// duplicates reports the first key whose rows have different values. It looks at all rows, or else
// at the first ones.
func (c *check) duplicates(ctx context.Context, conn *pgconn.PgConn) error {
	all := "select item.*" + c.from() //nolint:unqueryvet // the kind chooses the columns
	err := c.duplicatesAmong(ctx, conn, "not materialized ("+all+")")
	if hasState(err, queryCanceled) {
		err = c.duplicatesAmong(ctx, conn, "materialized ("+all+" limit 50000)")
	}
	return c.excuseTimeout(err, "looking for keys with several rows")
}

// duplicatesAmong gets the rows as the body of a CTE. The server finds the repeated keys, but only
// the kind knows which columns count.
func (c *check) duplicatesAmong(ctx context.Context, conn *pgconn.PgConn, rows string) error {
	name := func(c column) string {
		if c.spelling.Folds() {
			return "lower(" + c.sql + "::text)"
		}
		return c.sql + "::text"
	}
	sql := fmt.Sprintf(`with "#rows" as %[1]s select %[2]s, "#count" from "#rows" item
		join (select %[3]s, count(*) from "#rows" item group by 1, 2 having count(*) > 1)
			as repeated("#tenant", "#key", "#count") on (%[3]s) = ("#tenant", "#key")`,
		rows, c.selectList(), name(c.columns.tenant)+", "+name(c.columns.key))

	hashes := make(map[[2]string]uint64) // of the values, by tenant and key
	isFound := false
	err := c.read(ctx, conn, endAfter(c.sampleTime()), statement{sql, nil, func(row [][]byte) error {
		if isFound {
			return nil
		}
		tenant, key := c.names(row)
		value, _ := c.kind.Value(tenant, key, row[2]) // an unusable row differs from each usable one
		item := [2]string{tenant, key}
		hash := xxhash.Sum64(value)
		if earlier, ok := hashes[item]; ok && earlier != hash {
			isFound = true
			c.add("postgres.query", "the query has %s rows for the key %.80q of tenant %.80q, with "+
				"different documents; filter out old rows, choose one with distinct on, or "+
				"replace a join with array(select ...)", row[3], key, tenant)
		}
		hashes[item] = hash
		return nil
	}})
	if isFound {
		return nil
	}
	return err
}
