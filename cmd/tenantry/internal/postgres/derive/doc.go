// Package derive finds out which items of a query a changed row concerns, and which columns the
// query compares with the clock.
//
// It reads the text of the query and its views. A plan would need rights that the role of the nodes
// gets only from the migration, and would vary with the statistics. The package knows the clauses
// of SELECT, but of an expression only its subqueries, names, literals, equalities, tests for NULL,
// max, and min. Package sqltext reads the expressions for times. PostgreSQL judges whether the text
// is valid.
//
// A link from column A to column B means that a row can be left out, without changing the result,
// unless its B is among the values of A. Reading one item fixes the columns tenant and key. Links
// carry these values to the tables, and from there to further tables:
//
//	select org as tenant, array(select role from grants where member = m.id) from members m
//
//	tenant → members.org         members: changed.org
//	members.id → grants.member   grants: (select org from members where id = changed.member)
//
// With "team = t.id or team is null", a row also counts if its B is NULL. NULL then stands for all
// tenants or keys, also at the end of a look-up. That does not hold behind an outer join or ROLLUP,
// where a row with a value decides about a row with NULL.
//
// Two uses of a table that agree in a unique key agree in all columns. So in
//
//	from subscriptions s where id in (select max(id) from subscriptions group by org)
//
// only the group of s.org counts. Groups of another column give no path, and neither does the
// maximum of a column that is no key.
//
// A use of a table without a path concerns all tenants, with two exceptions. It may serve only a
// constant tenant. Or it may have a flag, which is a boolean column or "column = literal":
//
//	select 'directory' as tenant from keys                  keys: 'directory'
//	select o.id as tenant from orgs o, users where admin    users: (select null where changed.admin)
//
// Neither adds a link, so they change no other entry.
//
// An output that casts and immutable functions compute from one row counts as a column of that row.
// A condition follows only ||, ->>, lower, upper, and md5, because its look-up would need an index.
//
//	select sha256(secret::bytea) as key from keys           keys: sha256(changed.secret::bytea)
//
// Invariants:
//
//   - An unknown condition gives no link. A table without one names all tenants or the whole kind,
//     so the result errs toward too much. An unknown clause gives [ErrUnclear].
//   - The look-ups of tenants and keys together form no cycle. They run after the commit,
//     when the rows on their way may have changed too. But among the tables in which an item's rows
//     have changed, one then looks up only unchanged rows, and names the item.
//
// The package keeps no state.
package derive
