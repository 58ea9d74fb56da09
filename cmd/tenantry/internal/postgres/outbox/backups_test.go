package outbox

import (
	"cmp"
	"fmt"
	"os/exec"
	"strings"
	"testing"
)

// backUp runs pg_dump as a role.
func (r *rig) backUp(role string, flags ...string) error {
	flags = append(flags, "--role", role, r.server.URL("postgres", r.database))
	dump := exec.CommandContext(r.Context(), r.server.Program("pg_dump"), flags...)
	if out, err := dump.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out[max(0, len(out)-300):])
	}
	return nil
}

// readable returns the relations of the outbox that a role can read.
func (r *rig) readable(role string) string {
	r.Helper()
	return r.exec(fmt.Sprintf(`select string_agg(relname, ' ') from pg_class
		where relnamespace = 'tenantry_outbox'::regnamespace and relkind in ('r', 'v', 'S')
			and has_schema_privilege('%[1]s', relnamespace, 'usage')
			and has_table_privilege('%[1]s', oid, 'select')`, role))
}

func TestWhoMayReadTheOutbox(t *testing.T) {
	t.Parallel()
	const (
		all     = "grant select on all tables in schema public to ROLE;"
		secured = "alter table members enable row level security;"
		open    = "create policy open on members for select to ROLE using (true);"
	)
	for _, c := range []struct {
		name, setUp string
		kinds       string
		reads       bool
	}{
		{name: "all tables", setUp: all, reads: true},
		{name: "default privileges", reads: true, setUp: all +
			"alter default privileges for role app in schema public grant select on tables to ROLE"},
		{name: "default privileges everywhere", reads: true, setUp: all +
			"alter default privileges for role app grant select on tables to ROLE"},
		{name: "a group", reads: true, setUp: "create role ROLE_group role ROLE;" +
			strings.ReplaceAll(all, "ROLE", "ROLE_group")},
		{name: "BYPASSRLS", setUp: all + secured + "alter role ROLE bypassrls", reads: true},
		{name: "a policy for all rows", setUp: all + secured + open, reads: true},
		{name: "nothing", setUp: "select 1"},
		{name: "not each table", setUp: "grant select on members, grants to ROLE"},
		{name: "not each column", setUp: "grant select on grants, prices to ROLE;" +
			"grant select (id, status) on members to ROLE"},
		{name: "not the schema", setUp: all + "revoke usage on schema public from public;" +
			"grant usage on schema public to app, tenantry"},
		{name: "no policy", setUp: all + secured},
		{name: "a policy for some rows", setUp: all + secured +
			"create policy own on members using (org = 'a')"},
		{name: "a policy for another role", setUp: all + secured +
			"create policy open on members to tenantry using (true)"},
		{name: "a restrictive policy", setUp: all + secured + open +
			"create policy own on members as restrictive using (org = 'a')"},
		{name: "BYPASSRLS of a group", setUp: secured + "create role ROLE_group bypassrls role ROLE;" +
			strings.ReplaceAll(all, "ROLE", "ROLE_group")},
		{name: "default privileges for everything new", setUp: secured + all +
			"alter default privileges for role app grant select on tables to ROLE;" +
			"alter default privileges for role app grant usage on schemas to ROLE"},
		{
			name: "not the table behind a look-up",
			setUp: all + `set role app; create table aliases (code text, alias text);
				create view names as table aliases`,
			kinds: strings.Replace(appKinds, "changed.code",
				"(select alias from names where code = changed.code)", 1),
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			const role = "backup"
			r := newPlainRig(t)
			r.admin(strings.ReplaceAll("create role ROLE;"+c.setUp, "ROLE", role))
			set := parseKinds(t, cmp.Or(c.kinds, appKinds))
			r.apply(set, plainOptions)
			r.expectSettled(set, plainOptions)
			if c.reads {
				if err := r.backUp(role, "--enable-row-security"); err != nil {
					t.Error(err)
				}
			} else if got := r.readable(role); got != "" {
				t.Errorf("the role reads %s", got)
			}
			if got := r.readable("public"); got != "" {
				t.Errorf("everybody reads %s", got)
			}
		})
	}
}

func TestBackupsFollowTheirRights(t *testing.T) {
	t.Parallel()
	r := newPlainRig(t)
	r.admin(`create role nightly; create role guest role nightly; create role monitor;
		grant select on all tables in schema public to nightly, tenantry`)
	r.psql(r.migration())
	r.admin(`grant usage on schema tenantry_outbox to monitor;
		grant select on tenantry_outbox.outbox to monitor`)
	for _, role := range []string{"nightly", "tenantry"} {
		if err := r.backUp(role); err != nil {
			t.Errorf("%s: %v", role, err)
		}
	}
	n := r.node()

	r.exec("alter table members enable row level security; create policy p on members " +
		"to tenantry using (true)")
	changes := strings.Join(r.apply(r.set, plainOptions).Changes, "\n")
	if got := r.readable("nightly"); got != "" || !strings.Contains(changes, "from nightly") {
		t.Errorf("after %q, the role reads %q", changes, got)
	}
	if got := r.readable("guest") + r.readable("monitor"); got != "outbox" {
		t.Errorf("the other roles read %q, want only what an administrator has granted", got)
	}
	r.expectSettled(r.set, plainOptions)
	n.expect("*/*")
}

// TestBackupsLeaveWithTheOutbox has a schema that stays.
func TestBackupsLeaveWithTheOutbox(t *testing.T) {
	t.Parallel()
	r := newPlainRig(t)
	r.admin(fmt.Sprintf(`revoke create on database %s from app;
		create schema tenantry_outbox authorization app;
		create role weekly; grant select on all tables in schema public to weekly`, r.database))
	r.migrate()
	if err := r.backUp("weekly"); err != nil {
		t.Error(err)
	}
	r.exec(Down(plainOptions))
	r.admin("revoke all on all tables in schema public from weekly; drop role weekly")
}
