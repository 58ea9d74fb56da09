package outbox

import (
	"context"
	"fmt"
	"strings"

	"github.com/tenantry/tenantry/cache/realtime"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// A TRUNCATE and a rewrite both give a table a new file, and both are a doubt. But only a TRUNCATE
// declares values old, which ends their grace. The catalog tells them apart: a rewrite counts the
// rows, and a TRUNCATE forgets their number. If ANALYZE or VACUUM has counted them since the last
// proof, it may have been either. PostgreSQL 14 reports these two late or never, so there each new
// file counts as a TRUNCATE. A TRUNCATE looks like a rewrite if its transaction refills the table
// and then builds an index.
//
// The refresh of a materialized view counts as a TRUNCATE. A concurrent one keeps the file, so the
// version of the view's row stands for it.
const filesSQL = `
	select kind, oid, case relkind when 'm' then pg_class.xmin::text else relfilenode::text end,
		relkind = 'm' or reltuples < 0
		or current_setting('server_version_num')::int < 150000 or greatest(
		pg_stat_get_last_analyze_time(oid), pg_stat_get_last_autoanalyze_time(oid),
		pg_stat_get_last_vacuum_time(oid), pg_stat_get_last_autovacuum_time(oid))
		> now() - make_interval(secs => %f)
	from (values %s) as footprints(kind, ids)
	join pg_catalog.pg_class on oid = any(ids::oid[]) and relkind in ('r', 'm')`

// noteTruncated reports each kind as changed that has a table truncated since the last call. It
// takes no lock on a table.
func (p *prover) noteTruncated(ctx context.Context, all footprints) error {
	if len(all) == 0 {
		return nil
	}
	var values []string
	for kind, f := range all {
		values = append(values, fmt.Sprintf("(%s, %s)", sqltext.Literal(kind), sqltext.Literal(f.IDs)))
	}
	sinceProof := realtime.Since(p.proofs.newest())
	sql := fmt.Sprintf(filesSQL, sinceProof.Seconds(), strings.Join(values, ", "))
	files := make(map[string]string)
	truncated := make(map[string]bool)
	err := p.db.query(ctx, sql, func(row [][]byte) error {
		table := string(row[1])
		files[table] = string(row[2])
		hasNewFile := p.files[table] != "" && p.files[table] != files[table]
		mayHaveLostRows := string(row[3]) == "t"
		if hasNewFile && mayHaveLostRows {
			truncated[string(row[0])] = true
		}
		return nil
	})
	if err != nil {
		return err
	}
	p.files = files
	for kind := range truncated {
		p.cfg.Node.ChangedEverywhere(kind, nil)
	}
	return nil
}
