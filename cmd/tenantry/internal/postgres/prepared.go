package postgres

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/jackc/pgx/v5/pgconn"
)

// preparedKey holds the [*prepared] of a connection.
const preparedKey = "prepared statements"

// planTTL limits the age of a plan, which knows nothing of a table that has grown since. It also
// frees the statements of former queries.
const planTTL = time.Minute

// prepared has the named statements of a connection.
type prepared struct {
	names map[string]string // by SQL
	until time.Time
	// hasRules is set once the session has the rules for [Ask].
	hasRules bool
}

// allowPrepared lets a connection have named statements if it has its own server process. A pooler
// that shares processes makes up the ID in its greeting, since requests to cancel must go to it.
func allowPrepared(conn *pgconn.PgConn, serverPID string) {
	if serverPID == strconv.FormatUint(uint64(conn.PID()), 10) {
		conn.CustomData()[preparedKey] = new(prepared)
	}
}

// preparedOn returns nil if a connection must keep no state.
func preparedOn(conn *pgconn.PgConn) *prepared {
	p, _ := conn.CustomData()[preparedKey].(*prepared)
	return p
}

// expire drops all statements if they are too old.
func (p *prepared) expire(pipeline *pgconn.Pipeline) {
	if p == nil || time.Now().Before(p.until) {
		return
	}
	for _, name := range p.names {
		pipeline.SendDeallocate(name)
	}
	p.names = make(map[string]string)
	p.until = time.Now().Add(planTTL)
}

// send adds a statement to a pipeline. Unless p is nil, a query runs by name. Pgpool-II knows only
// the names from the protocol, and none from PREPARE. After an error, call dropPrepared.
func (p *prepared) send(pipeline *pgconn.Pipeline, s statement) {
	if p == nil || !strings.HasPrefix(s.sql, "select") {
		pipeline.SendQueryParams(toPrimary+s.sql, s.parameters, nil, nil, nil)
		return
	}
	name, ok := p.names[s.sql]
	if !ok {
		name = fmt.Sprintf("tenantry_%x", xxhash.Sum64String(s.sql))
		pipeline.SendPrepare(name, toPrimary+s.sql, nil)
		p.names[s.sql] = name
	}
	pipeline.SendQueryPrepared(name, s.parameters, nil, nil)
}

// dropPrepared makes a connection start again after an error. If its statements have come or gone
// by themselves, it leads to a pooler after all.
func dropPrepared(conn *pgconn.PgConn, err error) {
	const noSuchStatement, duplicateStatement = "26000", "42P05"
	if hasState(err, noSuchStatement) || hasState(err, duplicateStatement) {
		delete(conn.CustomData(), preparedKey)
	}
	if p := preparedOn(conn); p != nil {
		p.until = time.Time{}
	}
}
