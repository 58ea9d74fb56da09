package outbox

import (
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
)

// TestAutovacuumGivesWay has an autovacuum that needs minutes for each table, and returns at once.
func TestAutovacuumGivesWay(t *testing.T) {
	t.Parallel()
	server := postgrestest.New(t, "autovacuum=on", "autovacuum_naptime=1", "deadlock_timeout=200",
		"autovacuum_vacuum_threshold=20000", "autovacuum_analyze_threshold=20000",
		"autovacuum_vacuum_insert_threshold=20000", "autovacuum_vacuum_cost_delay=100",
		"autovacuum_vacuum_cost_limit=1")
	schema := strings.Replace(appSchema, "role text)", `role text) partition by list (role);
		create table all_grants partition of grants default`, 1)
	r := newRigAt(t, server, schema, smallKinds)
	admin := r.connect("postgres")
	admin.exec(`alter table prices owner to postgres; grant trigger on prices to app;
		comment on table prices is 'stays';
		insert into prices select repeat('x', 200) || generate_series(1, 30000);
		insert into grants select null, repeat('x', 200) from generate_series(1, 30000);
		insert into tenantry_outbox.looks select role from grants`)
	admin.conn.Close(t.Context()) // reports the rows to autovacuum
	awaitVacuums := func() {
		r.admin(`set statement_timeout = '2min'; do $$ begin
			while (select count(*) < 3 from pg_locks where mode = 'ShareUpdateExclusiveLock') loop
				perform pg_sleep(0.05);
			end loop; end $$`)
	}
	r.set = parseKinds(t, strings.Replace(appKinds, "changed.code", "changed.code, unowned: true", 1))
	awaitVacuums()
	r.apply(r.set, plainOptions)
	r.expectFit()
	awaitVacuums()
	r.exec(Down(plainOptions))
	if comment := r.exec("select obj_description('prices'::regclass)"); comment != "stays" {
		t.Errorf("the table has the comment %q", comment)
	}
}
