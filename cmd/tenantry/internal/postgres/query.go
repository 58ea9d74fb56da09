package postgres

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

// Database reads the kinds that have a query.
type Database struct {
	// Pool comes from [Open].
	Pool *Pool
	// TenantCase is the spelling of tenants.
	TenantCase kinds.Case
	// MaxBytes is the size of the largest document. The server cuts larger ones just above it.
	MaxBytes int64
	// SampleTime limits each part of a check that reads rows of any tenant. Default: 1.5 s.
	SampleTime time.Duration
	// OnDropped gets the columns that a kind does not read, once for each query. It may be nil.
	OnDropped func(k *kinds.Kind, columns []string)
	// DraftNeedsUTC stands in for the times of a kind whose tables are not derived yet, as in
	// "tenantry dev". It may be nil if no such kind is read.
	DraftNeedsUTC func(ctx context.Context, conn *pgconn.PgConn, k *kinds.Kind) (bool, error)
	// Detour may replace the connection of a read. It may be nil.
	Detour Detour

	footprints sync.Map // of *inspection, by query
	padded     sync.Map // of the columns with padding, as []string, by query
	shapes     sync.Map // of *shape, by shapeKey
	labels     sync.Map // of LabelError, or of nil once they have passed, by labelsKey
	// refusers has the types of the parameters, as []uint32, of each statement that refused a name.
	refusers sync.Map
	zone     atomic.Value // of string
}

// Detour calls use with own, or with a connection that shows other rows. "tenantry dev" reads
// inside the transaction of a test that way.
type Detour func(ctx context.Context, own *pgconn.PgConn, use func(*pgconn.PgConn) error) error

// inspection is a footprint that reads share.
type inspection struct {
	*Footprint
	at time.Time
	// user is the login of the connection. A [Detour] may have a user with other policies.
	user string
}

func userOf(conn *pgconn.PgConn) string { return conn.ParameterStatus("session_authorization") }

// inspectionTTL bounds the time until reads notice that a view has replaced a table.
const inspectionTTL = time.Minute

// ForgetCatalog makes later reads inspect their queries again, as after a migration.
func (d *Database) ForgetCatalog() { d.footprints.Clear() }

// Close closes the pool. It does nothing for a nil database.
func (d *Database) Close() {
	if d != nil {
		d.Pool.Close()
	}
}

// Warm opens the connections that the pool keeps, and plans each query on each. A new connection
// takes the server far longer than a read, and the first callers would wait for it. Warm ignores
// errors, which [Database.Probe] reports.
func (d *Database) Warm(ctx context.Context, set *kinds.Set) {
	for range d.Pool.Stat().MaxConns() {
		conn, err := d.Pool.Acquire(ctx)
		if err != nil {
			return
		}
		defer conn.Release() // only at the end, so that the next one is new
		for _, k := range set.Kinds() {
			if k.Query() == "" {
				continue
			}
			q := &Query{d, k}
			_ = q.requireLabels(ctx, conn.Conn().PgConn())
			_ = q.read(ctx, conn.Conn().PgConn(), nil, q.noRows())
			if err := q.warmBatches(ctx, conn.Conn().PgConn()); err != nil {
				q.forget(conn.Conn().PgConn(), err)
			}
		}
	}
}

// Rows returns the reader of a kind with a query.
func (d *Database) Rows(k *kinds.Kind) origin.Rows { return (&Query{d, k}).rows }

// Query builds and runs the statements about one kind.
type Query struct {
	*Database
	kind *kinds.Kind
}

// from returns the kind's query as a table.
func (q *Query) from() string { return " from (" + q.kind.Query() + ") item" }

// fromNoRow returns a table with the columns of the kind's query, and one row of nulls.
func (q *Query) fromNoRow() string {
	return " from (select) one left join (" + q.kind.Query() + ") item on false"
}

// selection returns the statement for all rows: tenant, key, and document as text.
func (q *Query) selection() string { return "select " + q.selectList() + q.from() }

func (q *Query) selectList() string {
	document := fmt.Sprintf("left((to_jsonb(item.*) - 'tenant' - 'key')::text, %d)", q.MaxBytes+1)
	return "item.tenant::text, " + q.nameColumns().key.sql + "::text, " + document
}

// noRows returns a statement that only plans the query.
func (q *Query) noRows() statement {
	return statement{q.selection() + " limit 0", nil, func([][]byte) error { return nil }}
}

// rows implements [origin.Rows].
func (q *Query) rows(ctx context.Context, tenant, key string,
	row func(key string, doc []byte) error) error {
	return q.withConnection(ctx, func(conn *pgconn.PgConn) error {
		if err := q.requireLabels(ctx, conn); err != nil {
			return err
		}
		return q.rowsOn(ctx, conn, tenant, key, row)
	})
}

func (q *Query) rowsOn(ctx context.Context, conn *pgconn.PgConn, tenant, key string,
	row func(key string, doc []byte) error) error {
	c, err := q.comparedColumns(ctx, conn)
	if err != nil {
		return err
	}
	s := q.single(c, tenant, key)
	s.row = func(values [][]byte) error { return q.pass(values, tenant, key, row) }
	if q.wouldRefuse(ctx, conn, s) {
		return nil
	}
	err = q.read(ctx, conn, nil, s)
	if isDataError(err) && q.cannotHold(ctx, conn, s) {
		return nil
	}
	return err
}

// single returns the statement for one item, or for one list if key is empty.
func (q *Query) single(c columns, tenant, key string) statement {
	condition, value := c.tenant.matches("$1", tenant)
	s := statement{sql: q.selection() + " where " + condition, parameters: [][]byte{[]byte(value)}}
	if key != "" && !q.kind.PerTenant() {
		condition, value = c.key.matches("$2", key)
		s.sql += " and " + condition
		s.parameters = append(s.parameters, []byte(value))
	}
	s.sql += onlyOnPrimary
	return s
}

// pass passes on a row of [Query.selection] if it has the names that were asked.
func (q *Query) pass(values [][]byte, tenant, key string,
	row func(key string, doc []byte) error) error {
	rowTenant, rowKey := q.Names(values)
	isAsked := rowTenant == tenant && (key == "" || rowKey == key)
	if !isAsked || values[1] == nil { // an outer join may leave a row without a key
		return nil
	}
	return row(rowKey, q.Document(values))
}

// Names returns the tenant and the key of a row, as nodes spell them.
func (q *Query) Names(row [][]byte) (tenant, key string) {
	tenant = q.TenantCase.Fold(string(row[0]))
	if q.kind.PerTenant() {
		return tenant, tenant
	}
	return tenant, q.kind.KeyCase().Fold(string(row[1]))
}

// outdatedError voids the rows of a read. The guard retries after its state.
type outdatedError struct{}

func (outdatedError) Error() string {
	return "a table, function, or policy of the query has changed during the read; try again"
}

// SQLState returns the state of a serialization failure.
func (outdatedError) SQLState() string { return "40001" }

// read runs a statement that contains the kind's query. It repeats it with a new footprint if the
// known one may be outdated, unless rows have been passed on.
func (q *Query) read(ctx context.Context, conn *pgconn.PgConn, settings []string,
	s statement) error {
	hasRows, row := false, s.row
	s.row = func(values [][]byte) error {
		hasRows = true
		return row(values)
	}
	for {
		f, isNew, err := q.footprint(ctx, conn)
		if err != nil {
			return err
		}
		all, err := q.setZone(ctx, conn)
		if err != nil {
			return err
		}
		err = f.read(ctx, conn, settings, append(all, s))
		if !needsNewFootprint(err) {
			return err
		}
		q.footprints.Delete(q.kind.Query())
		if isNew || hasRows {
			return err
		}
	}
}

// checkFootprint returns statements that set isOutdated if a footprint has a new version.
func checkFootprint(f *Footprint, isOutdated *bool) []statement {
	check := statement{Outdated(f) + onlyOnPrimary, nil, func([][]byte) error {
		*isOutdated = true
		return nil
	}}
	return []statement{{sql: "set local " + useIndexes}, check}
}

// inspection returns the last inspection of the query, or nil.
func (q *Query) inspection() *inspection {
	stored, _ := q.footprints.Load(q.kind.Query())
	known, _ := stored.(*inspection)
	return known
}

// keeps reports whether an inspection still counts. Its version costs far less than a new one, and
// only one of the reads that find it expired asks for that.
func (q *Query) keeps(ctx context.Context, conn *pgconn.PgConn, known *inspection) bool {
	switch {
	case known.user != userOf(conn):
		return false
	case time.Since(known.at) < inspectionTTL, known.needsCheck(): // then each read asks
		return true
	case known.Version == "":
		return false
	}
	renewed := &inspection{known.Footprint, time.Now(), known.user}
	isFirst := q.footprints.CompareAndSwap(q.kind.Query(), known, renewed)
	if !isFirst {
		return true
	}
	isOutdated := false
	err := read(ctx, conn, nil, checkFootprint(known.Footprint, &isOutdated)...)
	if err != nil || isOutdated {
		q.footprints.Delete(q.kind.Query())
		return false
	}
	return true
}

// footprint returns the footprint of the query, and whether it has just been inspected.
func (q *Query) footprint(ctx context.Context, conn *pgconn.PgConn) (*Footprint, bool, error) {
	if known := q.inspection(); known != nil && q.keeps(ctx, conn, known) {
		return known.Footprint, false, nil
	}
	f, err := InspectQuery(ctx, conn, q.kind)
	if err == nil {
		err = q.learnPadding(ctx, conn)
	}
	if err == nil {
		q.footprints.Store(q.kind.Query(), &inspection{f, time.Now(), userOf(conn)})
	}
	return f, true, err
}

// withConnection calls use with a connection of the pool, and explains the error.
func (d *Database) withConnection(ctx context.Context, use func(*pgconn.PgConn) error) error {
	conn, giveBack, err := d.Pool.Borrow(ctx)
	if err != nil {
		return fmt.Errorf("%w: %w", origin.ErrNoConnection, Explain(err))
	}
	defer giveBack()
	if d.Detour != nil {
		err = d.Detour(ctx, conn, use)
	} else {
		err = use(conn)
	}
	switch _, isOwn := errors.AsType[*cache.FaultError](err); {
	case errors.Is(err, ErrStandby): // behind a pooler
		return fmt.Errorf("%w: %w", origin.ErrNoConnection, err)
	case errors.Is(err, errReadOnly),
		err != nil && !isOwn && ctx.Err() == nil && conn.IsClosed():
		// The server may have restarted or stepped down. The guard retries after this error, with a
		// new connection.
		d.Pool.Reset()
		return fmt.Errorf("the connection broke: %w: %w", io.ErrUnexpectedEOF, err)
	}
	return Explain(err)
}

func (d *Database) step(ctx context.Context, timeout time.Duration,
	use func(context.Context, *pgconn.PgConn) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return d.withConnection(ctx, func(conn *pgconn.PgConn) error { return use(ctx, conn) })
}
