package devproxy

import (
	"context"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
)

// refusal says why the node cannot read what a test sees.
type refusal string

const (
	errSeveral refusal = "cannot tell which transaction is meant: several connections through " +
		"--database-proxy have written or locked rows; end the other transactions, or give each " +
		"parallel worker its own database and node"
	errBusy refusal = "cannot read inside the test's transaction: its connection is busy; finish " +
		"its query, cursor, or COPY before you ask for a decision"
	errFailed refusal = "cannot read inside the test's transaction: it has failed; roll it back, " +
		"or roll back to a savepoint"
)

func (r refusal) Error() string { return string(r) }

// SQLState returns object_not_in_prerequisite_state, which is no outage and gets no retry.
func (refusal) SQLState() string { return "55000" }

// ForCaller lets the application see the text, which names no address and no value.
func (r refusal) ForCaller() string { return string(r) }

// Read calls use with a connection that shows what the tests see. That is own, a connection of the
// node, unless a transaction in the node's database has written.
func (p *Proxy) Read(ctx context.Context, own *pgconn.PgConn,
	use func(*pgconn.PgConn) error) error {
	sessions, err := p.candidates(ctx, own)
	if err != nil {
		return err
	}
	if len(sessions) == 0 {
		return use(own)
	}
	node, err := profileOf(ctx, own, p.settings)
	if err != nil {
		return err
	}

	// The visit has its own goroutine, because it must go on when ctx ends. The pipe ends it.
	near, far := net.Pipe()
	defer near.Close()
	entered := make(chan entry, 1)
	go p.host(ctx, sessions, node, far, entered)
	var e entry
	select {
	case e = <-entered:
	case <-ctx.Done():
		return ctx.Err()
	}
	if errors.Is(e.err, errUnwritten) {
		return use(own)
	}
	if e.err != nil {
		return e.err
	}
	guest, err := node.connect(near, e.user)
	if err != nil {
		return err
	}
	return use(guest)
}

// entry is the user of the transaction that a visit has entered, or why it has entered none.
type entry struct {
	user string
	err  error
}

// host enters the test's transaction, reports that, and serves a guest until it leaves.
func (p *Proxy) host(ctx context.Context, sessions []*session, node *profile, guest net.Conn,
	entered chan<- entry) {
	defer guest.Close()
	// Half of the time leaves enough for the read, or for a message that is better than a timeout.
	patience := time.Minute
	if deadline, ok := ctx.Deadline(); ok {
		patience = time.Until(deadline) / 2
	}
	waiting, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	select {
	case p.reading <- struct{}{}:
		defer func() { <-p.reading }()
	case <-ctx.Done():
		return
	}
	v, err := choose(waiting, sessions, node)
	if err != nil {
		entered <- entry{err: err}
		return
	}
	entered <- entry{user: v.session.user}
	v.serve(guest)
	v.leave()
}

// choose enters the only transaction that has written, or returns errUnwritten.
func choose(waiting context.Context, sessions []*session, node *profile) (*visit, error) {
	var chosen *visit
	for _, s := range sessions {
		v, err := enter(waiting, s, node)
		switch {
		case errors.Is(err, errUnwritten):
		case chosen == nil && err == nil:
			chosen = v
		case chosen == nil:
			return nil, err
		default:
			chosen.leave()
			if err == nil {
				v.leave()
			}
			return nil, errSeveral
		}
	}
	if chosen == nil {
		return nil, errUnwritten
	}
	return chosen, nil
}

// candidates returns the sessions that may have uncommitted writes in the node's database.
//
// The server knows whether a process has written, even while it is busy. But a pooler makes up the
// ID of a process. Behind one, only a visit can tell.
func (p *Proxy) candidates(ctx context.Context, own *pgconn.PgConn) ([]*session, error) {
	sessions := slices.DeleteFunc(p.allSessions(), func(s *session) bool {
		_, done := s.transaction()
		return s.database != p.name || done == untouched
	})
	if len(sessions) == 0 {
		return nil, nil
	}

	isUnwritten := make(map[string]bool)
	const sql = "select pid from pg_stat_get_activity(null) where backend_xid is null"
	err := postgres.Select(ctx, own, sql, nil, func(row [][]byte) error {
		isUnwritten[string(row[0])] = true
		return nil
	})
	sessions = slices.DeleteFunc(sessions, func(s *session) bool {
		status, done := s.transaction()
		hasLostWrites := status == statusFailed && done == changed // the test still counts on them
		return isUnwritten[s.pid()] && !hasLostWrites
	})
	return sessions, err
}
