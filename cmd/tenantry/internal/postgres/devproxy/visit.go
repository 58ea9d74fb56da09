package devproxy

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

// ownName names the statement and the portal of a visit.
const ownName = "tenantry_dev"

// A visit has two savepoints. The outer one restores the application's settings. The inner one
// keeps the node's, and stands for the end of each transaction that the node believes to have.
const (
	outerSavepoint = "savepoint tenantry_dev_visit"
	innerSavepoint = "savepoint tenantry_dev_read"
)

// errUnwritten means that a transaction shows nothing that the node could not read by itself.
var errUnwritten = errors.New("no transaction has written")

// visit is the node's stay in a transaction. It has the session's turn.
type visit struct{ session *session }

// enter begins a visit if the session's transaction has written. It waits for the turn until
// waiting ends.
func enter(waiting context.Context, s *session, node *profile) (*visit, error) {
	err := awaitTurn(waiting, s)
	if err != nil {
		return nil, err
	}
	status, done := s.transaction()
	if done == untouched {
		<-s.turn
		return nil, errUnwritten
	}
	if status != statusOpen {
		<-s.turn
		return nil, errFailed
	}

	s.quiet.Lock()
	v := &visit{s}
	hasWritten, err := v.run(slices.Concat([]string{outerSavepoint}, node.statements(), []string{
		"set local transaction_read_only = on",
		"select pg_catalog.pg_current_xact_id_if_assigned() is not null",
		innerSavepoint,
	})...)
	isGone := errors.Is(err, io.ErrUnexpectedEOF) // the server has rolled it back
	if isGone || (err == nil && !hasWritten) {
		err = errUnwritten
	}
	if err != nil {
		v.leave()
		return nil, err
	}
	return v, nil
}

func awaitTurn(waiting context.Context, s *session) error {
	select {
	case s.turn <- struct{}{}: // also if earlier reads have used up the time
		return nil
	default:
	}
	select {
	case s.turn <- struct{}{}:
		return nil
	case <-s.closed:
		return errUnwritten
	case <-waiting.Done():
		return errBusy
	}
}

// leave undoes the visit, and returns the turn.
//
// The timeout of the node's last statement is still in force, and may be only a millisecond. If it
// hits, the error undoes that setting, so the next try passes.
func (v *visit) leave() {
	const tries = 3
	for range tries {
		_, err := v.run("rollback to "+outerSavepoint, "release "+outerSavepoint)
		if err == nil {
			break
		}
	}
	v.session.quiet.Unlock()
	<-v.session.turn
}

// run sends statements together. It reports whether the first column of their last row is true.
func (v *visit) run(statements ...string) (isTrue bool, _ error) {
	var request []byte
	for _, sql := range statements {
		request = appendRenamed(request, &pgproto3.Parse{Query: sql})
		request = appendRenamed(request, &pgproto3.Bind{})
		request = appendRenamed(request, &pgproto3.Execute{})
	}
	request = encode(request, closePortal(), closeStatement(), &pgproto3.Sync{})

	var failure error
	err := v.session.ask(request, func(f frame) {
		var row pgproto3.DataRow
		var response pgproto3.ErrorResponse
		switch {
		case f.kind() == 'D' && row.Decode(f.body()) == nil && len(row.Values) > 0:
			isTrue = string(row.Values[0]) == "t"
		case f.kind() == 'E' && response.Decode(f.body()) == nil:
			failure = pgconn.ErrorResponseToPgError(&response)
		}
	})
	if err != nil {
		return false, err
	}
	return isTrue, failure
}

func closePortal() *pgproto3.Close { return &pgproto3.Close{ObjectType: 'P', Name: ownName} }

func closeStatement() *pgproto3.Close { return &pgproto3.Close{ObjectType: 'S', Name: ownName} }

// appendRenamed appends a message about the unnamed statement or portal, but with ownName. The
// server replaces only unnamed ones by itself, so a Close comes first.
func appendRenamed(request []byte, message pgproto3.FrontendMessage) []byte {
	switch m := message.(type) {
	case *pgproto3.Parse:
		m.Name = ownName
		request = encode(request, closeStatement())
	case *pgproto3.Bind:
		m.PreparedStatement = ownName
		m.DestinationPortal = ownName
		request = encode(request, closePortal())
	case *pgproto3.Describe:
		m.Name = ownName
	case *pgproto3.Execute:
		m.Portal = ownName
	}
	return encode(request, message)
}
