package devproxy

import (
	"context"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// refusal says why the node cannot read what a test sees.
type refusal string

const (
	errSeveral refusal = "cannot tell which transaction is meant: several connections through " +
		"--database-proxy have uncommitted writes; end the others, or give each parallel worker its " +
		"own database and node"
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
	if len(p.candidates()) == 0 {
		return use(own)
	}
	node, err := profileOf(ctx, own)
	if err != nil {
		return err
	}

	// The visit has its own goroutine, because it must go on when ctx ends. The pipe ends it.
	near, far := net.Pipe()
	defer near.Close()
	entered := make(chan entry, 1)
	go p.host(ctx, node, far, entered)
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
func (p *Proxy) host(ctx context.Context, node *profile, guest net.Conn, entered chan<- entry) {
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
	v, err := p.choose(waiting, node)
	if err != nil {
		entered <- entry{err: err}
		return
	}
	entered <- entry{user: v.session.user}
	v.serve(guest)
	v.leave()
}

// choose enters the only transaction that has written, or returns errUnwritten.
func (p *Proxy) choose(waiting context.Context, node *profile) (*visit, error) {
	var chosen *visit
	for _, s := range p.candidates() {
		// A reader that is busy or has failed cannot say whether it has also written. Beside a
		// writer, the proxy assumes that it has not.
		_, done := s.transaction()
		isBystander := chosen != nil && done == queried
		if isBystander && len(s.turn) > 0 {
			continue
		}

		v, err := enter(waiting, s, node)
		switch {
		case errors.Is(err, errUnwritten), err != nil && isBystander:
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

// candidates returns the sessions that may have uncommitted writes in the node's database. Those
// that have run a command such as INSERT come first.
func (p *Proxy) candidates() []*session {
	var writers, readers []*session
	for _, s := range p.allSessions() {
		_, done := s.transaction()
		switch {
		case s.database != p.name:
		case done == changed:
			writers = append(writers, s)
		case done == queried:
			readers = append(readers, s)
		}
	}
	return slices.Concat(writers, readers)
}
