package check

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/depend"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/derive"
)

// directories notes the entries of a constant tenant that name no key. Such a tenant has the items
// of all customers, so it is as costly to read again as all other tenants together.
func (c *check) directories(ctx context.Context, conn *pgconn.PgConn) error {
	if c.kind.PerTenant() || (c.analyzed != nil && c.analyzed.HasConstantKeys()) {
		return nil
	}
	for _, entry := range c.kind.Tables() {
		if entry.Key != "" {
			continue
		}
		table, err := depend.NewRelations(conn).Find(ctx, entry.Schema, entry.Name)
		if errors.Is(err, depend.ErrNoTable) || postgres.IsDenied(err) {
			continue
		}
		if err != nil {
			return err
		}
		derived := new(derive.Table)
		if c.analyzed != nil { // the kind has a query
			derived = tableNamed(c.analyzed, table.SQL)
		}
		constants := derive.ConstantTenants(cmp.Or(entry.Tenant, derived.Narrowed.String()))
		if len(constants) == 0 || len(derived.Tenant) > 0 { // a wrong constant has its own finding
			continue
		}
		c.noteAt(entry.Place, "the mapping of table %s has no key, so each change makes nodes read "+
			"all keys in use of the constant tenant %s again; %s", table.SQL,
			strings.Join(constants, " and "), remedyForKey(c.kind, derived.Key.String()))
	}
	return nil
}

// remedyForKey says how an entry gets a key. The derived one may be empty.
func remedyForKey(k *kinds.Kind, derived string) string {
	const prune = `run "tenantry postgres apply FILE --write", and add --prune once all nodes ` +
		"have the file"
	switch {
	case derived != "" && k.HasDerivedTables():
		return "remove the kind's tables, " + prune
	case derived != "":
		return "give it the key " + derived + ", " + prune
	case k.Query() == "":
		return "if the table changes often, give it a key"
	}
	return "if the table changes often, select a stored column as the key, and join other tables " +
		"by indexed columns, or leave them out"
}
