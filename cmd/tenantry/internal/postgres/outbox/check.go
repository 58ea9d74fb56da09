package outbox

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// Check compares the database with the tables of the kinds. It returns each missing trigger,
// column, or right, and each expression that fails, with its remedy. It writes nothing.
// The error says that the server cannot be asked.
func Check(ctx context.Context, pool *postgres.Pool, set *kinds.Set, schema string,
	forReplicas bool) (found []postgres.Finding, err error) {
	sources := sourcesOf(rulesOf(set))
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
	var s status
	err = d.query(ctx, "set transaction read only; select "+schema+".status()",
		func(row [][]byte) error { return s.decode(row[0]) })
	switch server, _ := errors.AsType[*pgconn.PgError](err); {
	case server != nil && server.Code == "25006": // format 1 writes at its first use
		s.Format = format1
	case err != nil:
		return failure(err), ctx.Err()
	default:
		found = d.problems(ctx, &followed{set, rulesOf(set)}, sources, &s)
	}
	for _, harm := range harmsOf(s.Format, forReplicas) {
		found = append(found, postgres.Finding{Text: harm, IsNote: true})
	}
	return found, ctx.Err()
}

// costWithoutProof begins the note about a blind spot. Answers stay right, so it fails no check.
const costWithoutProof = "nodes have no proof, so they read each item in use again once per " +
	"coherence.bound, for all kinds with tables, and near caches keep nothing: "

func failure(err error) []postgres.Finding { return []postgres.Finding{{Text: err.Error()}} }

func (d database) problems(ctx context.Context, set *followed, sources []source,
	s *status) (all []postgres.Finding) {
	if err := d.query(ctx, inSchema(d.schema, tryRights(s.Format)), nil); err != nil {
		return failure(err)
	}
	c, err := d.inspect(ctx, set, s, new(catalog))
	if err != nil {
		return failure(err)
	}
	for _, f := range c.blind {
		f.Text = costWithoutProof + f.Text
		f.IsNote = true
		all = append(all, f)
	}
	if len(c.problems) > 0 {
		return append(all, c.problems...)
	}
	if len(timedKinds(set.Set)) > 0 {
		if err := d.query(ctx, inSchema(d.schema, tryLookRights), nil); err != nil {
			return failure(err)
		}
	}
	open := c.open()
	for _, source := range sources {
		isOpen := open[source.Kind] != nil && s.Format != format1
		if err := d.tryNaming(ctx, source, s.Format, isOpen); err != nil {
			all = append(all, source.finding(fmt.Sprintf("table %s: %v", source.Relation, err)))
		}
	}
	for _, k := range set.Kinds() {
		if s.Format < format4 || len(k.Tables()) == 0 {
			continue
		}
		notes, err := d.virtualColumns(ctx, k)
		if err != nil {
			return failure(err)
		}
		all = append(all, notes...)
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
	sql := both + `delete from tenantry_outbox.counter where false;
		insert into tenantry_outbox.counter select round from tenantry_outbox.rounds where false`
	if format >= format4 {
		sql += `; delete from tenantry_outbox.kept where false;
			insert into tenantry_outbox.kept select round from tenantry_outbox.kept where false`
	}
	return sql
}

// tryLookRights is the same for a look.
const tryLookRights = `delete from tenantry_outbox.looks where false;
	insert into tenantry_outbox.looks select source from tenantry_outbox.looks where false;
	insert into tenantry_outbox.outbox (source, new_row) select null, null where false;
	do $$ begin
		if to_regproc('tenantry_outbox.keep_times') is not null then
			delete from tenantry_outbox.written where false;
			insert into tenantry_outbox.written select round from tenantry_outbox.written where false;
		end if;
	end $$`

// tryNaming runs the expressions of a source, and the search for its times, without any row.
func (d database) tryNaming(ctx context.Context, s source, format int, isOpen bool) error {
	arguments := s.naming()
	if format == format1 {
		arguments = s.namingWith(s.Tenant, s.Key)
	}
	block := fmt.Sprintf("begin execute %s.naming(%s, 'null'); ", d.schema, arguments)
	if len(s.Entry.TimeColumns()) > 0 {
		block += fmt.Sprintf("execute %s.passing(%s); ", d.schema, s.passing())
	}
	block += "end"
	sql := fmt.Sprintf("set local row_security = %t; do %s", isOpen, sqltext.Body(block))
	err := d.query(ctx, sql, nil)
	if server, ok := errors.AsType[*pgconn.PgError](err); ok && server.Code != "42501" {
		return server // a missing table here belongs to the application
	}
	return err
}
