package postgres

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

// maxBatchRows limits the rows of one read in a batch. A longer list gets a plan of its own.
const maxBatchRows = 500

// Batch returns the cheap reader of a kind with a query. It leaves all unusual reads to
// [Database.Rows], and fails once after a change of the schema.
func (d *Database) Batch(k *kinds.Kind) origin.Batch {
	q := &Query{d, k}
	return func(ctx context.Context, limit time.Duration, reads []origin.BatchRead) error {
		return d.withConnection(ctx, func(conn *pgconn.PgConn) error {
			if err := q.requireLabels(ctx, conn); err != nil {
				return err
			}
			err := q.batchOn(ctx, conn, limit, reads)
			if err != nil {
				q.forget(conn, err)
			}
			return err
		})
	}
}

// forget drops the knowledge that may have caused an error.
func (q *Query) forget(conn *pgconn.PgConn, err error) {
	dropPrepared(conn, err)
	if !IsCanceled(err) {
		q.shapes.Delete(q.shapeKey())
	}
	if errors.Is(err, outdatedError{}) {
		q.footprints.Delete(q.kind.Query())
	}
}

func (q *Query) batchOn(ctx context.Context, conn *pgconn.PgConn, limit time.Duration,
	reads []origin.BatchRead) error {
	s, err := q.shape(ctx, conn)
	if err != nil {
		return err
	}
	hasKeys := reads[0].Key != "" && !q.kind.PerTenant()
	var asked []*origin.BatchRead
	for i, r := range reads {
		if s.tenant.holds(r.Tenant) && (!hasKeys || s.key.holds(r.Key)) {
			asked = append(asked, &reads[i])
		}
	}
	if len(asked) == 0 {
		return nil
	}
	return q.runBatch(ctx, conn, limit, s, hasKeys, asked)
}

// warmBatches plans the statements of batches on a connection. It runs them for no read.
func (q *Query) warmBatches(ctx context.Context, conn *pgconn.PgConn) error {
	s, err := q.shape(ctx, conn)
	if err != nil || s.byTenant.sql == "" {
		return err
	}
	if q.kind.Cache().Listed || q.kind.PerTenant() {
		err = q.runBatch(ctx, conn, serverLimit(ctx, 95), s, false, nil)
	}
	if err == nil && !q.kind.PerTenant() {
		err = q.runBatch(ctx, conn, serverLimit(ctx, 95), s, true, nil)
	}
	return err
}

// runBatch makes the reads whose names the shape holds.
func (q *Query) runBatch(ctx context.Context, conn *pgconn.PgConn, limit time.Duration, s *shape,
	hasKeys bool, asked []*origin.BatchRead) error {
	f := s.footprint
	t := transaction{settings: f.settings(), limit: limit}
	plan, err := planOf(ctx, conn, t, s.statement(hasKeys))
	if err != nil {
		return err
	}
	// A plain statement is quicker to plan, but a list may need the settings.
	isBetterAlone := len(asked) == 1 && preparedOn(conn) == nil &&
		(asked[0].Key != "" || plan.settings == nil)
	if plan.isUnfit || isBetterAlone {
		return nil
	}
	t.settings = append(t.settings, plan.settings...)

	var tenants, keys []string
	for _, r := range asked {
		tenants = append(tenants, r.Tenant)
		keys = append(keys, r.Key)
	}
	rows := statement{sql: plan.sql, parameters: [][]byte{s.tenant.array(tenants)}}
	if hasKeys {
		rows.parameters = append(rows.parameters, s.key.array(keys))
	}
	counts := make([]int, len(asked))
	rows.row = func(values [][]byte) error {
		number, _ := strconv.Atoi(string(values[3]))
		if number < 1 || number > len(asked) {
			return fmt.Errorf("a row belongs to read %d of %d", number, len(asked))
		}
		counts[number-1]++
		r := asked[number-1]
		return q.pass(values, r.Tenant, r.Key, r.Row)
	}
	isOutdated := false
	signature := statement{s.signatureSQL, nil, func(values [][]byte) error {
		isOutdated = string(values[0]) != s.signature
		return nil
	}}
	all, err := q.setZone(ctx, conn)
	if err != nil {
		return err
	}
	all = append(all, rows, signature)
	if f.needsCheck() {
		all = append(all, checkFootprint(f, &isOutdated)...)
	}
	if !s.needsNewPlans {
		t.prepared = preparedOn(conn)
	}
	if t.prepared != nil { // the server would plan five times, for parameters that it cannot see
		t.settings = append(t.settings, "plan_cache_mode=force_generic_plan")
	}
	if _, err := t.run(ctx, conn, all); err != nil {
		return err
	}
	if isOutdated {
		return outdatedError{}
	}
	for i, r := range asked {
		r.Done = counts[i] <= maxBatchRows
	}
	return nil
}

// batchSQL returns the statement that looks up the elements of arrays, one array for each column.
// Each row has the columns of [Query.selection], and then its element's position in the arrays.
//
// The limit keeps the planner from making a join of it, so each element has the plan of a single
// read, also within groups and unions. The subqueries hide the lengths of the arrays, or the server
// would plan each short batch again.
func (q *Query) batchSQL(parameters ...*parameter) string {
	var arrays, names, conditions []string
	for i, p := range parameters {
		name := fmt.Sprint("tenantry_name_", i+1) // the kind's query can see it
		condition, _ := p.matches(name, "")
		arrays = append(arrays, fmt.Sprintf("(select $%d::%s[])", i+1, p.typeName))
		names = append(names, name)
		conditions = append(conditions, condition)
	}
	return fmt.Sprintf(`select tenant, key, document, tenantry_number
		from unnest(%s) with ordinality as tenantry_batch(%s, tenantry_number),
		lateral (%s where %s limit %d) as found(tenant, key, document)`,
		strings.Join(arrays, ", "), strings.Join(names, ", "),
		q.selection(), strings.Join(conditions, " and "), maxBatchRows+1) + onlyOnPrimary
}
