package postgres

import (
	"cmp"
	"context"
	"errors"
	"io"
	"regexp"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"
)

// An item is absent if its name does not fit the type of its column.

// isDataError reports whether the server could not convert or compute a value.
func isDataError(err error) bool {
	server, ok := errors.AsType[*pgconn.PgError](err)
	return ok && strings.HasPrefix(server.Code, "22")
}

// cannotHold reports whether the types of a statement's parameters refuse the names. The error of
// the statement does not tell: its own casts fail in the same way, and that is no absence.
func (d *Database) cannotHold(ctx context.Context, conn *pgconn.PgConn, s statement) bool {
	types := parameterTypes(ctx, conn, s)
	if types == nil {
		return false
	}
	d.refusers.Store(s.sql, types)
	result := conn.ExecParams(ctx, toPrimary+"select", s.parameters, types, nil, nil).Read()
	return isDataError(result.Err)
}

// wouldRefuse foresees cannotHold for the usual types. The server logs each error, so invented
// names would fill its log. The remembered types are only a hint, because a column may change.
func (d *Database) wouldRefuse(ctx context.Context, conn *pgconn.PgConn, s statement) bool {
	stored, _ := d.refusers.Load(s.sql)
	types, _ := stored.([]uint32)
	if !hasMisfit(types, s.parameters) {
		return false
	}
	types = parameterTypes(ctx, conn, s)
	d.refusers.Store(s.sql, types)
	return hasMisfit(types, s.parameters)
}

var uuidForm = regexp.MustCompile(`^[[:xdigit:]]{8}(-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}$`)

func hasMisfit(types []uint32, names [][]byte) bool {
	for i := range min(len(types), len(names)) {
		if isMisfit(types[i], string(names[i])) {
			return true
		}
	}
	return false
}

// isMisfit reports whether a name cannot be the text of an integer or a UUID, as its type demands.
func isMisfit(typeID uint32, name string) bool {
	var err error
	switch typeID {
	case pgtype.Int2OID:
		_, err = strconv.ParseInt(name, 10, 16)
	case pgtype.Int4OID:
		_, err = strconv.ParseInt(name, 10, 32)
	case pgtype.Int8OID:
		_, err = strconv.ParseInt(name, 10, 64)
	case pgtype.UUIDOID:
		return !uuidForm.MatchString(name)
	}
	return err != nil
}

// parameterTypes returns the types of a statement's parameters, or nil after an error.
func parameterTypes(ctx context.Context, conn *pgconn.PgConn, s statement) []uint32 {
	described, err := describe(ctx, conn, s.sql)
	if err != nil {
		return nil
	}
	return described.ParamOIDs
}

// describe lets the server parse a statement. That needs no right to its tables. It locks them, so
// it follows the rules of a transaction.
func describe(ctx context.Context, conn *pgconn.PgConn,
	sql string) (*pgconn.StatementDescription, error) {
	settings := []string{"row_security=on"} // it reads no row
	pipeline := conn.StartPipeline(ctx)
	pipeline.SendQueryParams(toPrimary+rules(conn, serverLimit(ctx, 95), settings), nil, nil, nil, nil)
	pipeline.SendPrepare("", toPrimary+sql, nil)
	var described *pgconn.StatementDescription
	err := pipeline.Sync()
	for err == nil && described == nil {
		var result any
		if result, err = pipeline.GetResults(); result == nil {
			break
		}
		if rows, ok := result.(*pgconn.ResultReader); ok {
			_, err = rows.Close()
		}
		described, _ = result.(*pgconn.StatementDescription)
	}
	err = cmp.Or(err, pipeline.Close())
	if err == nil && described == nil {
		err = io.ErrUnexpectedEOF
	}
	return described, err
}
