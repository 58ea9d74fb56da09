package postgres_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/check"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

// host adds the reads of a node.
type host struct{ *hosttest.Host }

func newHost(t *testing.T, sql string, serverSettings ...string) *host {
	t.Helper()
	return &host{hosttest.New(t, sql, serverSettings...)}
}

func (h *host) reader(query, more string) reader {
	return newReader(h.T, h.DB, hosttest.Kind(h.T, query, "", more), time.Minute)
}

func (h *host) expect(r reader, tenant, key, want string) {
	h.Helper()
	if got := r.read(h.Context(), tenant, key); !hosttest.Matches(got, want) {
		h.Errorf("key %q: got %s, want %s", key, got, want)
	}
}

// during reads an item while a transaction keeps the read waiting, and then ends the transaction.
func (h *host) during(r reader, begin, end, want string) {
	h.Helper()
	app, err := pgconn.Connect(h.Context(), h.Server.URL("postgres", "postgres"))
	hosttest.Must(h.T, err)
	defer app.Close(context.Background())
	hosttest.Must(h.T, app.Exec(h.Context(), "begin; "+begin).Close())
	got := make(chan string, 1)
	go func() { got <- r.read(h.Context(), "1", "3") }()
	hosttest.Must(h.T, app.Exec(h.Context(), `set local statement_timeout = '1min'; do $$ begin
		while not exists (select from pg_locks where not granted) loop perform pg_sleep(0.001); end loop;
		end $$; `+end+"; commit").Close())
	if got := <-got; got != want {
		h.Errorf("%s: got %s, want %s", begin, got, want)
	}
}

func TestReadsBesideMigrations(t *testing.T) {
	t.Parallel()
	h := newHost(t, `create table bans (member int); insert into bans values (3);
		create function is_banned(id int) returns bool language plpgsql stable
			as 'begin return exists (select from bans where member = id); end'`,
		"default_transaction_isolation=repeatable read")
	const from = " as banned from members"
	direct := h.reader("select org as tenant, id as key, id in (select member from bans)"+from, "")
	hidden := h.reader("select org as tenant, id as key, is_banned(id)"+from, "")
	h.during(direct, "alter table bans alter member type bigint", "", `{"banned":true}`)
	h.during(hidden, "alter table bans alter member type int", "", `{"banned":true}`)

	// After a wait beyond deadlock_timeout, the migration would be the victim of a deadlock.
	h.during(h.reader(withRoles, ""), "lock grants", "select pg_sleep(1.2); lock members",
		`{"roles":["admin","sales"]}`)
}

func TestRowSecurity(t *testing.T) {
	t.Parallel()
	h := newHost(t, `create role staff; grant staff to node;
		create role keeper; grant select on guarded to keeper;
		create view kept as table guarded; alter view kept owner to keeper`)
	const query = "select org as tenant, id as key from guarded"
	const found, refused = "{}", "…USING (true)…"
	r, kept := h.reader(query, ""), h.reader(strings.Replace(query, "guarded", "kept", 1), "")
	for _, step := range []struct{ sql, want string }{
		{"create policy others on guarded to keeper using (id = 2)", refused},
		{"create policy nodes on guarded for select to staff using (true)", found},
		{"create policy tenants on guarded using (org = current_setting('app.org')::int)", found},
		{"create policy writes on guarded as restrictive for update using (false)", found},
		{"drop policy tenants on guarded; revoke staff from node", refused},
		{"grant staff to node", found},
		{"create policy narrow on guarded as restrictive to node using (id = 2)", refused},
		{"drop policy narrow on guarded", found},
		{"alter policy nodes on guarded using (false)", refused},
		{"alter policy nodes on guarded using (true)", found},
	} {
		t.Log(step.sql)
		h.Exec(step.sql)
		h.expect(r, "1", "1", step.want)
		h.expect(kept, "1", "1", refused) // the policies of the view's owner count
	}
	h.Exec("alter policy others on guarded using (true); create index on guarded (org, id)")
	h.expect(kept, "1", "1", found)
	h.Exec("grant staff to keeper; drop policy others on guarded")
	h.expect(kept, "1", "1", found)
	h.Exec("revoke staff from keeper")
	h.expect(kept, "1", "1", refused)
	if findings, err := h.Check(query, ""); len(findings) > 0 {
		t.Errorf("the check finds %v, %v", findings, err)
	}
}

func TestItemIsWhereTheListHasIt(t *testing.T) {
	t.Parallel()
	h := newHost(t, `create schema open; create extension citext schema open;
		grant usage on schema open to node;
		create collation turkish (provider = icu, locale = 'tr');
		create domain email as open.citext;
		create table names (plain text, ci open.citext primary key, mail email,
			tr text collate turkish, icu text collate "und-x-icu", padded char(20));
		insert into names select n, n, n, n, n, n
		from unnest(array['Ann', 'IRIS', 'Ärzte_%', 'ΟΔΟΣ', 'οδός', 'İz', 'Straße']) n`)
	for _, usage := range []string{
		"", "revoke usage on schema open from node",
		"grant usage on schema open to node; revoke execute on function open.citext_eq from public",
	} {
		h.Exec(usage)
		for _, column := range []string{"plain", "ci", "mail", "tr", "icu", "padded"} {
			for _, spelling := range []string{"lower", "upper"} {
				r := h.reader("select 1 as tenant, "+column+" as key from names", "key_case: "+spelling)
				list := strings.Fields(strings.TrimPrefix(r.read(t.Context(), "1", ""), "map["))
				if len(list) != 7 {
					t.Fatalf("%s: the list is %q", column, list)
				}
				for _, item := range list {
					key, _, _ := strings.Cut(item, ":")
					h.expect(r, "1", key, "{}")
				}
			}
		}
	}
	random := hosttest.Kind(t, "select 1 as tenant, gen_random_uuid() as key", "", "")
	found, err := check.Run(t.Context(), h.DB, random)
	if !strings.Contains(fmt.Sprint(found), "finds nothing") {
		t.Errorf("the check finds %v, %v", found, err)
	}
}

func TestInvalidKeyCostsOnlyItsItem(t *testing.T) {
	t.Parallel()
	h := newHost(t, "")
	h.Exec("create database raw template template0 encoding SQL_ASCII")
	h.DB.Pool = hosttest.Open(t, h.Server.URL("node", "raw"))
	r := h.reader(`select 1 as tenant, unnest(array['é', E'\xff']) as key`, "key_case: lower")
	h.expect(r, "1", "é", "{}")
	h.expect(r, "1", "", "map[:unusable é:{}]")
}

func TestClosedCatalog(t *testing.T) {
	t.Parallel()
	h := newHost(t, "revoke select on pg_proc, pg_roles from public")
	h.expect(h.reader(byID, ""), "1", "4", `{"credits":0}`)
}

// TestServerTurnsReadOnly has a URL with two hosts, as for a blue-green switch.
func TestServerTurnsReadOnly(t *testing.T) {
	t.Parallel()
	blue, green := newHost(t, ""), newHost(t, "update members set credits = 2")
	both := strings.Replace(blue.Server.URL("node", "postgres"), "/postgres?",
		fmt.Sprintf(",127.0.0.1:%d/postgres?", green.Server.Port), 1)
	anyServer := newReader(t, &postgres.Database{Pool: hosttest.Open(t, both), MaxBytes: 1024},
		hosttest.Kind(t, byID, "", ""), time.Minute)
	blue.DB.Pool = hosttest.Open(t, both+"&target_session_attrs=read-write")
	writable := blue.reader(byID, "")
	blue.expect(writable, "1", "4", `{"credits":0}`)
	blue.Exec("alter database postgres set default_transaction_read_only = on")
	blue.expect(writable, "1", "4", `{"credits":2}`)
	blue.expect(anyServer, "1", "4", `{"credits":0}`)
	green.Exec("alter role node set default_transaction_read_only = on")
	blue.expect(writable, "1", "4", "…read-only…")
}
