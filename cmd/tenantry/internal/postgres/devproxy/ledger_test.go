package devproxy

import (
	"bytes"
	"maps"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

// pipelineSteps returns messages that an application may send in any order.
func pipelineSteps() map[string][]byte {
	steps := map[string][]byte{
		"sync":            encode(nil, &pgproto3.Sync{}),
		"flush":           encode(nil, &pgproto3.Flush{}),
		"close":           encode(nil, &pgproto3.Close{ObjectType: 'S'}),
		"describe":        encode(nil, &pgproto3.Describe{ObjectType: 'S'}),
		"describe portal": encode(nil, &pgproto3.Describe{ObjectType: 'P'}),
		"call":            encode(nil, &pgproto3.FunctionCall{Function: 2026}), // pg_backend_pid
		"failing call":    encode(nil, &pgproto3.FunctionCall{}),
	}
	add := func(name, sql string, input ...pgproto3.Message) {
		query := encode(nil, &pgproto3.Query{String: sql})
		steps["simple "+name] = encode(query, input...)
		parts := encode(nil, &pgproto3.Parse{Query: sql}, &pgproto3.Bind{}, &pgproto3.Execute{MaxRows: 2})
		steps["extended "+name] = encode(parts, input...)
	}
	add("empty", "")
	add("begin", "begin")
	add("rollback", "rollback")
	add("one row", "select 1")
	add("many rows", "select generate_series(1, 3)")
	add("error in Parse", "nonsense")
	add("error in Bind", "select $1::int")
	add("error in Execute", "select 1/(n - 2) from generate_series(1, 2) n")
	add("error at the commit", "insert into numbers values (1), (1)")
	add("copy out", "copy (select 1) to stdout")
	const copyIn = "copy numbers from stdin"
	add("copy in", copyIn, &pgproto3.Sync{}, &pgproto3.CopyDone{})
	add("bad row", copyIn, &pgproto3.CopyData{Data: []byte("x\n")}, &pgproto3.CopyDone{})
	add("canceled copy", copyIn, &pgproto3.CopyFail{})
	return steps
}

func TestLedgerIsBusyAsLongAsTheServer(t *testing.T) {
	t.Parallel()
	conn, err := pgconn.Connect(t.Context(), postgrestest.New(t).URL("postgres", "postgres"))
	hosttest.Must(t, err)
	const table = "create temporary table numbers (n int unique deferrable initially deferred)"
	hosttest.Must(t, conn.Exec(t.Context(), table).Close())
	server, err := conn.Hijack()
	hosttest.Must(t, err)
	defer server.Conn.Close()
	scanner := newScanner(server.Conn)
	steps := pipelineSteps()
	names := rapid.SampledFrom(slices.Sorted(maps.Keys(steps)))

	rapid.Check(t, func(t *rapid.T) {
		var pipeline []byte
		for _, name := range rapid.SliceOfN(names, 1, 30).Draw(t, "steps") {
			pipeline = append(pipeline, steps[name]...)
		}
		pipeline = encode(pipeline, &pgproto3.Sync{}, &pgproto3.Query{String: "rollback; select 'end'"})
		if _, err := server.Conn.Write(pipeline); err != nil {
			t.Fatal(err)
		}
		end := encode(nil, &pgproto3.DataRow{Values: [][]byte{[]byte("end")}},
			&pgproto3.CommandComplete{CommandTag: []byte("SELECT 1")},
			&pgproto3.ReadyForQuery{TxStatus: statusIdle})
		var responses []byte
		for !bytes.HasSuffix(responses, end) {
			if !scanner.Scan() {
				t.Fatalf("the connection ends after %q: %v", responses, scanner.Err())
			}
			responses = append(responses, scanner.Bytes()...)
		}

		var l ledger
		for f := range frames(pipeline) {
			l.request(f)
		}
		for f := range frames(responses) {
			if !l.isBusy() {
				t.Fatalf("the ledger is free before %q", f)
			}
			l.response(f)
		}
		if l.isBusy() {
			t.Fatalf("the ledger stays busy: %+v", l)
		}
	})
}
