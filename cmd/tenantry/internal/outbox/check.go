package outbox

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/sqltext"
)

// Check compares the database with the tables of the kinds. It returns each missing trigger,
// column, or right, and each expression that fails, with its remedy. It takes no rows out of the
// outbox. The error says that the server cannot be asked.
func Check(ctx context.Context, pool *pgxpool.Pool, set *kinds.Set,
	schema string) (found []postgres.Finding, err error) {
	sources, err := sourcesOf(set)
	if err != nil {
		return []postgres.Finding{{Text: err.Error()}}, nil //nolint:nilerr // it is a finding
	}
	if len(sources) == 0 {
		return nil, nil
	}
	var version int
	const major = "select current_setting('server_version_num')::int / 10000"
	if err := pool.QueryRow(ctx, major).Scan(&version); err != nil {
		return nil, postgres.Explain(err)
	}
	if version < 14 {
		return []postgres.Finding{{Text: fmt.Sprintf("postgres.tables needs PostgreSQL 14 or later, "+
			"and this is %d; upgrade the server", version)}}, nil
	}
	d := database{pool, schema}
	s, err := d.status(ctx, nil)
	if err != nil {
		return []postgres.Finding{{Text: err.Error()}}, ctx.Err()
	}
	for _, text := range d.problems(ctx, &followed{set, rulesOf(set)}, sources, &s) {
		found = append(found, postgres.Finding{Text: text})
	}
	if s.Format == format1 {
		found = append(found, postgres.Finding{Text: harmOfFormat1, IsNote: true})
	}
	return found, ctx.Err()
}

func (d database) problems(ctx context.Context, set *followed, sources []source,
	s *status) (all []string) {
	if err := d.query(ctx, inSchema(d.schema, tryRights(s.Format)), nil); err != nil {
		return []string{err.Error()}
	}
	c, err := d.inspect(ctx, set, s)
	if err != nil {
		return []string{err.Error()}
	}
	if len(c.problems) > 0 {
		return c.problems
	}
	if len(timedKinds(set.Set)) > 0 {
		if err := d.query(ctx, inSchema(d.schema, tryLookRights), nil); err != nil {
			return []string{err.Error()}
		}
	}
	open := c.open()
	for _, source := range sources {
		isOpen := open[source.Kind] != nil && s.Format != format1
		if err := d.tryNaming(ctx, source, isOpen); err != nil {
			all = append(all, fmt.Sprintf("kind %s, table %s: %v", source.Kind, source.Relation, err))
		}
	}
	return all
}

// tryRights returns SQL that needs all rights of a round, and changes nothing.
func tryRights(format int) string {
	const both = "delete from tenantry_outbox.outbox where false; "
	if format == format1 {
		return both + `update tenantry_outbox.counter set round = round where false;
			insert into tenantry_outbox.rounds select '', '', 0 where false
			on conflict (tenant, kind) do update set round = excluded.round`
	}
	return both + `delete from tenantry_outbox.counter where false;
		insert into tenantry_outbox.counter select round from tenantry_outbox.rounds where false`
}

// tryLookRights is the same for a look.
const tryLookRights = `delete from tenantry_outbox.looks where false;
	insert into tenantry_outbox.looks select source from tenantry_outbox.looks where false;
	insert into tenantry_outbox.outbox (source, new_row) select null, null where false`

// tryNaming runs the expressions of a source, and the search for its times, without any row.
func (d database) tryNaming(ctx context.Context, s source, isOpen bool) error {
	block := fmt.Sprintf("begin execute %s.naming(%s, 'null'); ", d.schema, s.Naming())
	if len(s.Times) > 0 {
		block += fmt.Sprintf("execute %s.passing(%s); ", d.schema, s.Passing())
	}
	block += "end"
	sql := fmt.Sprintf("set local row_security = %t; do %s", isOpen, sqltext.Body(block))
	err := d.query(ctx, sql, nil)
	if server, ok := errors.AsType[*pgconn.PgError](err); ok && server.Code != "42501" {
		return server // a missing table here belongs to the application
	}
	return err
}
