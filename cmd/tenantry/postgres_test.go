package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// mixedConfig reads member from PostgreSQL, and the kinds of the preset over HTTP.
const mixedConfig = `
listen: {rpc: %q, admin: %q, gossip: "127.0.0.1:0"}
redis: {addresses: [%q]}
origin: {url: %q, timeout: 1m, postgres: {url: %q}}
kinds:
  overrides:
    member:
      class: critical
      ttl: 1h
      postgres:
        query: select org as tenant, id as key, status from members
        tables: {members: {tenant: changed.org, key: changed.id}}
`

func TestPostgresCommands(t *testing.T) {
	t.Parallel()
	server := postgrestest.New(t)
	psql := func(sql string) {
		t.Helper()
		c := exec.Command(server.Program("psql"), "-X", "-v", "ON_ERROR_STOP=1",
			server.URL("postgres", "postgres"))
		c.Stdin = strings.NewReader(sql)
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	psql(`create role node login password '` + postgrestest.Password + `';
		create table members (org int, id int, status text);
		insert into members values (1, 7, 'active')`)
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"userId":"7","name":"Ann"}`)
	}))
	defer service.Close()
	rpc, admin := freeAddress(t), freeAddress(t)
	config := file(t, "tenantry.yaml", fmt.Sprintf(mixedConfig, rpc, admin, redistest.Start(t).Addr(),
		service.URL, server.URL("node", "postgres")))
	check := func(args ...string) result {
		return tenantry("", append([]string{"postgres", "check", config}, args...)...)
	}

	check().expect(t, 1, "tenantry postgres apply", "")
	psql(tenantry("", "postgres", "migration", "--config", config).out)
	check().expect(t, 1, "tenantry.yaml:11: kind member: a read scans all of members", "")
	psql("create index on members (org, id)")
	check().expect(t, 0, "the database fits the kinds", "")
	check("-o", "json").expect(t, 0, `"findings": []`, "")
	tenantry("", "size", "--config", config).expect(t, 0, "PostgreSQL connections", "")

	start(t, "serve", "--config", config)
	until(t, "the node is ready", func() bool { return answers("http://" + admin + "/readyz") })
	get := func(kind, key string) result {
		return tenantry("", "get", "--server", "http://"+rpc, "--max-age", "0s", "1", kind, key)
	}
	get("member", "7").expect(t, 0, `"active"`, "")
	get("member", "07").expect(t, 1, "", "")

	psql("alter table members rename status to state")
	if got := get("member", "7"); got.status != exitUnreachable {
		t.Errorf("without its column: %+v, want unavailable", got)
	}
	get("user", "7").expect(t, 0, "Ann", "")
	check().expect(t, 1, `column "status" does not exist`, "")
	until(t, "/readyz names the query", func() bool {
		return strings.Contains(readPage("http://"+admin+"/readyz"), "the query of kind member fails")
	})

	psql(tenantry("", "postgres", "migration", "--config", config, "--down").out)
	psql("drop role node") // fails while the role has a right
	check().expect(t, exitUnreachable, "", "and its password")
	tenantry("", "postgres", "migration").expect(t, exitUsage, "", "no kind has postgres.query")
}

const timedConfig = `
listen: {rpc: %q, admin: %q, gossip: "127.0.0.1:0"}
redis: {addresses: [%q]}
origin: {timeout: 1m, postgres: {url: %q}}
kinds:
  preset: crm-live
  overrides:
    user-status:
      postgres:
        query: >-
          select org as tenant, id as key,
            case when "endsAt" > now() then 'active' else 'ended' end as status from members
        tables: {members: {tenant: changed.org, key: changed.id, times: ['"endsAt"']}}
`

func TestPostgresTimes(t *testing.T) {
	t.Parallel()
	server := postgrestest.New(t, "timezone=America/Denver")
	run := func(sql string) {
		t.Helper()
		if err := server.Exec("postgres", sql); err != nil {
			t.Fatal(err)
		}
	}
	run(`create role node login password '` + postgrestest.Password + `';
		create table members (org int, id int, "endsAt" timestamp(3), primary key (org, id));
		insert into members values (1, 7, 'infinity')`)
	rpc, admin := freeAddress(t), freeAddress(t)
	text := fmt.Sprintf(timedConfig, rpc, admin, redistest.Start(t).Addr(),
		server.URL("node", "postgres"))
	check := func(text string) result {
		return tenantry("", "postgres", "check", file(t, "checked.yaml", text))
	}
	config := file(t, "tenantry.yaml", text)
	run(tenantry("", "postgres", "migration", config).out)
	check(text).expect(t, 1, `create index on members ("endsAt")`, "")
	run(`create index on members ("endsAt")`)
	check(text).expect(t, 0, "the database fits the kinds", "")
	check(text).expect(t, 0, "the server's zone is America/Denver", "")
	shifted := strings.Replace(text, "now()", "now() - interval '14 days'", 1)
	check(shifted).expect(t, 1, `"endsAt" = now() - 14 days`, "")
	check(shifted+"      ttl: 1m").expect(t, 0, `"endsAt" = now() - 14 days`, "")

	start(t, "serve", "--config", config)
	until(t, "the node is ready", func() bool { return answers("http://" + admin + "/readyz") })
	expect := func(want string) {
		t.Helper()
		body := readPage("http://" + rpc + "/v1/tenants/1/entries/user-status/7?current=true")
		if !strings.Contains(body, want) {
			t.Errorf("got %s, want %s", body, want)
		}
	}
	expect(`"active"`)
	run(`update members set "endsAt" = now() at time zone 'UTC' + interval '1 s'`)
	expect(`"status"`) // the node keeps this value
	run("select pg_sleep(1.001)")
	expect(`"ended"`)
}

func TestPostgresTables(t *testing.T) {
	t.Parallel()
	server := postgrestest.New(t)
	if err := server.Exec("postgres", "create table members (org int, id int)"); err != nil {
		t.Fatal(err)
	}
	const (
		query = "      postgres:\n        query: select org as tenant, id as key from members"
		added = "\n        tables:\n          members: {tenant: changed.org, key: changed.id}"
	)
	head := fmt.Sprintf("origin: {postgres: {url: %q}}  # ours\n", server.URL("postgres", "postgres"))
	text := head + "kinds:\n  preset: postgres\n  overrides:\n    user:\n" + query
	tables := func(args ...string) result {
		return tenantry("", append([]string{"postgres", "tables"}, args...)...)
	}
	config := file(t, "t.yaml", text+"\n# end\n")
	tenantry("", "postgres", "check", config).expect(t, exitUsage, "", "tenantry postgres tables")
	tables(config, "--write").expect(t, 0, "", "")
	tables(config).expect(t, 0, text+added+"\n        derived: q", "kind user keeps its tables")

	own := "kinds:\n    - name: a\n      class: critical\n      ttl: 1h\n" + query
	config = file(t, "t.yaml", fmt.Sprintf("%skinds: {file: %q}", head, file(t, "k.yaml", own)))
	tables(config).expect(t, 0, own+added, "k.yaml")

	tables(file(t, "t.yaml", text+" tablesample system (1)")).
		expect(t, 1, "", "t.yaml:7: kind user: cannot follow the query")
	tables(file(t, "t.yaml", "")).expect(t, exitUsage, "", "--write")
	server.Stop()
	tables(config).expect(t, exitUnreachable, "", "no connection")
}
