package devproxy_test

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

const writeNote = "create temporary table notes (n int); insert into notes values (1)"

// runIn runs statements on a new connection to a database. COPY gets no rows.
func (s *setup) runIn(database string, statements ...string) {
	s.Helper()
	conn, err := pgx.Connect(s.Context(), s.url(database))
	hosttest.Must(s.T, err)
	defer conn.Close(s.Context())
	for _, sql := range statements {
		s.send(conn, &pgproto3.Query{String: sql}, &pgproto3.CopyDone{})
		receive[*pgproto3.ReadyForQuery](s, conn)
	}
}

// reports returns the calls of OnOtherDatabase so far.
func (s *setup) reports() (all []string) {
	for len(s.otherDatabases) > 0 {
		all = append(all, <-s.otherDatabases)
	}
	return all
}

func TestWriteToAnotherDatabaseIsReportedOnce(t *testing.T) {
	t.Parallel()
	s := start(t)
	s.connect("create database app", "create database other")
	const table = "create temporary table notes (n int); "
	for _, c := range []struct {
		name string
		// node and test name databases. An empty name stands for the user's, which is app.
		node, test string
		statements []string
		want       []string
	}{
		{name: "the node's database", node: "other", test: "other", statements: []string{writeNote}},
		{name: "another database", node: "app", test: "other", statements: []string{writeNote},
			want: []string{"other, not app"}},
		{name: "a transaction", node: "app", test: "other", statements: []string{"begin", writeNote},
			want: []string{"other, not app"}},
		{name: "an update", node: "app", test: "other",
			statements: []string{table + "update notes set n = 1"}, want: []string{"other, not app"}},
		{name: "a delete", node: "app", test: "other",
			statements: []string{table + "delete from notes"}, want: []string{"other, not app"}},
		{name: "a COPY", node: "app", test: "other",
			statements: []string{table + "copy notes from stdin"}, want: []string{"other, not app"}},
		{name: "a procedure", node: "app", test: "other", statements: []string{
			table + "create procedure pg_temp.add() language sql as 'insert into notes values (1)'",
			"call pg_temp.add()",
		}, want: []string{"other, not app"}},
		{name: "only reads", node: "app", test: "other",
			statements: []string{"select 1", "copy (select 1) to stdout"}},
		{name: "a clone from postgres", node: "app", test: "postgres", statements: []string{
			"select 1 from pg_database", "create database clone template other", "drop database clone",
		}},
		{name: "a database from template1", node: "app", test: "template1",
			statements: []string{"create database fresh", "drop database fresh"}},
		{name: "tests in postgres", node: "app", test: "postgres", statements: []string{writeNote},
			want: []string{"postgres, not app"}},
		{name: "a node on postgres", node: "postgres", test: "other", statements: []string{writeNote},
			want: []string{"other, not postgres"}},
		{name: "a test without a name", node: "other", statements: []string{writeNote},
			want: []string{"app, not other"}},
		{name: "a test without a name in the node's", node: "app", statements: []string{writeNote}},
		{name: "a node without a name", test: "app", statements: []string{writeNote}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := startFor(t, s.server, s.server.URL("app", c.node))
			s.runIn(c.test, c.statements...)
			s.runIn(c.test, c.statements...)
			if diff := cmp.Diff(c.want, s.reports()); diff != "" {
				t.Errorf("reports (-want +got):\n%s", diff)
			}
		})
	}
}

func TestReportsOfOtherDatabasesEnd(t *testing.T) {
	t.Parallel()
	s := start(t)
	admin := s.connect("create database test_0")
	for i := range 20 {
		s.runIn(fmt.Sprint("test_", i), writeNote)
		s.run(admin, fmt.Sprintf("alter database test_%d rename to test_%d", i, i+1))
	}
	if got := s.reports(); len(got) != 16 {
		t.Errorf("%d reports: %q", len(got), got)
	}
}
