package devproxy

import (
	"bufio"
	"context"
	"errors"
	"net"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgconn/ctxwatch"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// connect returns a connection to [visit.serve]. Package postgres prepares no statements on it.
func (p *profile) connect(pipe net.Conn, user string) (*pgconn.PgConn, error) {
	return pgconn.Construct(&pgconn.HijackedConn{
		Conn: pipe,
		ParameterStatuses: map[string]string{
			"TimeZone": p.settings["timezone"], "server_encoding": p.serverEncoding,
			"session_authorization": user,
		},
		TxStatus:   statusIdle,
		CustomData: p.data,
		Config: &pgconn.Config{
			BuildFrontend: pgproto3.NewFrontend,
			BuildContextWatcherHandler: func(*pgconn.PgConn) ctxwatch.Handler {
				return &pgconn.DeadlineContextWatcherHandler{Conn: pipe}
			},
			// A guest must not cancel: the request could reach the application's next statement.
			DialFunc: func(context.Context, string, string) (net.Conn, error) {
				return nil, errors.ErrUnsupported
			},
		},
	})
}

// serve plays the server for the node, until the guest closes. Each request is one transaction for
// the node, and ends with a rollback to the inner savepoint.
func (v *visit) serve(guest net.Conn) {
	requests := pgproto3.NewBackend(guest, nil)
	answers := bufio.NewWriterSize(guest, bufferSize) // after an error, it discards the rest
	for {
		request, err := readRequest(requests)
		if err != nil {
			return
		}
		err = v.session.ask(request, func(f frame) {
			if f.kind() != '3' { // the guest has sent no Close
				_, _ = answers.Write(f)
			}
		})
		if err != nil {
			return
		}
		_, _ = answers.Write(encode(nil, &pgproto3.ReadyForQuery{TxStatus: statusIdle}))
		_ = answers.Flush()
		if _, err := v.run("rollback to " + innerSavepoint); err != nil {
			return
		}
	}
}

// readRequest returns the guest's next request, as it may go into the test's transaction.
func readRequest(guest *pgproto3.Backend) (request []byte, _ error) {
	for {
		message, err := guest.Receive()
		if err != nil {
			return nil, err
		}
		switch m := message.(type) {
		case *pgproto3.Parse:
			if postgres.BoundsTransaction(m.Query) {
				m.Query = ""
			}
			// now() is the start of the test. A plan that it has just ended would still run.
			m.Query = sqltext.WithStatementClock(m.Query)
		case *pgproto3.Bind, *pgproto3.Describe, *pgproto3.Execute:
		case *pgproto3.Sync:
			return encode(request, m), nil
		case *pgproto3.Query: // the rollback after an error has happened already
			if postgres.BoundsTransaction(m.String) {
				return encode(request, &pgproto3.Sync{}), nil
			}
			return nil, errors.ErrUnsupported
		default:
			return nil, errors.ErrUnsupported
		}
		request = appendRenamed(request, message)
	}
}
