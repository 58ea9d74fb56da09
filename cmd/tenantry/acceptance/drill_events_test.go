package acceptance

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
)

// drillEvent is a row of the drill's table.
type drillEvent struct {
	name, what string
	prepare    func(*production) // before the deployment; optional
	run        func(*production) // under traffic
	onlyMode   string            // of Redis; empty means both

	// needsColdReplica leaves out the denials with replicas. Any replica may confirm one, and would
	// then have the tenant.
	needsColdReplica bool

	needsGrace bool          // otherwise, all groups must get fresh answers
	maxWrite   time.Duration // the longest wait of the writer; 0 means any
	expiry     *expiry       // replaces run: alerts must fire, and decisions may fail
}

const (
	lockTime   = 10 * time.Second
	outageTime = 30 * time.Second
	cutTime    = 10 * time.Second

	membersView = "create view people as select id, org, user_id, role from members"
)

var drillEvents = []drillEvent{
	{
		name: "apply", what: "`apply` has nothing to do, beside open writes.",
		run: applyNothing, maxWrite: 250 * time.Millisecond,
	},
	{
		name: "added-column", what: "`members` gains a column `team`.",
		run: addColumn,
	},
	{
		name: "replaced-column", what: "A new column takes the name of `role`.",
		run: migration(`alter table members add new_role rank;
			update members set new_role = role;
			alter table members drop role;
			alter table members rename new_role to role`),
	},
	{
		name: "changed-type", what: "`org` becomes a `bigint`.",
		run: changeType,
	},
	{
		name: "remade-view", what: "A query's view is dropped and created.",
		prepare: func(p *production) {
			p.exec(membersView)
			p.editConfig("from members m", "from people m")
		},
		run: migration("drop view people;" + membersView), needsGrace: true,
	},
	{
		name: "rewritten-table", what: "A rewrite locks `members` for 10 s.",
		run: migration(`alter table members add token uuid default gen_random_uuid();
			select pg_sleep(10)`),
		needsGrace: true,
	},
	{
		name: "autovacuum", what: "`apply` creates triggers during an autovacuum.",
		run: applyDuringAutovacuum, maxWrite: time.Second,
	},
	{
		name: "blue-green", what: "An older outbox retires with `--down`.",
		prepare: installBlue,
		run:     func(p *production) { p.exec(p.postgres("migration", "blue.yaml", "--down")) },
	},
	{
		name: "two-rows", what: "Plans and members get a second row.",
		prepare: func(p *production) {
			p.exec(`alter table subscriptions drop constraint subscriptions_pkey;
				alter table members drop constraint members_org_user_id_key;
				create index on subscriptions (org);
				create index on members (org, user_id)`)
		},
		run: func(p *production) {
			p.exec(`insert into subscriptions select id, '{reports.*}', 'infinity' from orgs;
				insert into members (org, user_id, role) select id, 'cat', 'owner' from orgs`)
			p.expect(question{withCurrent, firstWarm, "cat", "reports.read", true})
		},
	},
	{
		name: "large-tenant", what: "Ten tenants load beside one of 20,000 members.",
		prepare: addLargeTenant, run: loadSmallTenants,
	},
	{
		name: "locked-times", what: "`subscriptions` is locked for 10 s.",
		run: func(p *production) {
			p.hold("lock subscriptions", func() { keepAsking(lockTime) })
		},
	},
	{
		name: "locked-look-up", what: "`members` is locked for 10 s, and a team changes.",
		run: func(p *production) {
			p.hold("lock members", func() {
				p.exec(fmt.Sprint("update teams set role = 'owner' where id = ", busyTenant))
				keepAsking(lockTime)
			})
			keepAsking(promisedBound)
			p.expect(question{justChanged, busyTenant, "cat", "docs.delete", true})
		},
		needsGrace: true,
	},
	{
		name: "pgpool", what: "Ten tenants load through Pgpool-II.",
		prepare: func(p *production) { p.nodesURL = p.primary.Pgpool(p.t, "tenantry", "postgres") },
		run:     loadColdTenants,
	},
	{
		name: "redis-down", what: "Both nodes restart in turn while Redis is down.",
		run: func(p *production) {
			p.redis.Stop()
			keepAsking(pastBound)
			restartNodes(p)
			keepAsking(pastBound)
			p.redis.Restart()
		},
		onlyMode: withRedis,
	},
	{
		name: "deployment", what: "Both replicas restart in turn.",
		run: restartNodes, onlyMode: withoutRedis,
	},
	{
		name: "restart", what: "PostgreSQL restarts in 2 s.",
		run: func(p *production) {
			p.primary.Shutdown()
			keepAsking(2 * time.Second)
			p.must(p.primary.Restart())
		},
		needsGrace: true,
	},
	{
		name: "failover", what: "PostgreSQL crashes, and a standby follows after 6 s.",
		prepare: addStandby,
		run: func(p *production) {
			p.primary.Stop()
			keepAsking(pastBound)
			p.must(p.standby.Promote())
		},
		needsGrace: true,
	},
	{
		name: "outage-stopped", what: "PostgreSQL crashes, and is down for 30 s.",
		run: crashForLong, needsGrace: true,
	},
	{
		name: "outage-frozen", what: "PostgreSQL hangs for 30 s.",
		run: func(p *production) {
			p.must(p.primary.Freeze(func() { keepAsking(outageTime) }))
		},
		needsGrace: true,
	},
	{
		name: "cold-outage", what: "Both nodes restart in turn. Two minutes later, PostgreSQL crashes.",
		prepare: func(p *production) { p.front = allNodes },
		run:     restartBeforeOutage, needsColdReplica: true, needsGrace: true,
	},
	{
		name: "cold-haproxy", what: "The same, behind HAProxy.",
		run: restartBeforeOutage, needsColdReplica: true, needsGrace: true,
	},
	{
		name: "cold-nginx", what: "The same, behind the manual's nginx.",
		prepare: func(p *production) { p.front = nginx },
		run:     restartBeforeOutage, needsColdReplica: true, needsGrace: true,
	},
	{
		name: "cut-owner", what: "Without a grace period, one node at a time cannot reach PostgreSQL.",
		prepare: linksWithoutGrace,
		run:     cutOffInTurn, onlyMode: withRedis,
	},
	{
		name: "cut-address", what: "The same, and the libraries have both addresses.",
		prepare: func(p *production) {
			linksWithoutGrace(p)
			p.front = allNodes
		},
		run: cutOffInTurn,
	},
	{
		name: "cut-both", what: "With the grace period, the second node is cut off 10 s after the first.",
		prepare: func(p *production) {
			p.hasLinks = true
			p.front = allNodes
		},
		run: func(p *production) {
			p.links[0].set(refusing)
			keepAsking(cutTime)
			p.links[1].set(refusing)
			keepAsking(cutTime)
			p.links[0].set(passing)
			p.links[1].set(passing)
		},
		needsGrace: true,
	},
	{
		name: "expired-token", what: "The applications' token expires.",
		expiry: &expiry{
			setEnd:  (*production).writeTokens,
			warning: "TenantryTokenExpires",
			page:    "TenantryRequestsRefused",
			logLine: "most requests are refused",
		},
	},
	{
		name: "expired-certificate", what: "The nodes' certificate expires.",
		expiry: &expiry{
			setEnd:  (*production).writeCertificate,
			warning: "TenantryCertificateExpires",
			page:    "TenantryCertificateExpired",
			logLine: "a certificate has expired",
		},
	},
}

// migration returns a deployment that runs SQL, and apply some seconds later.
func migration(sql string) func(*production) {
	return func(p *production) {
		p.exec(sql)
		keepAsking(pastBound)
		p.apply()
	}
}

func restartNodes(p *production) {
	for _, n := range p.nodes {
		n.Restart()
		p.awaitReady()
	}
}

func crashForLong(p *production) {
	p.primary.Stop()
	keepAsking(outageTime)
	p.must(p.primary.Restart())
}

// restartBeforeOutage leaves the first replica empty, because the sessions stay with the second.
func restartBeforeOutage(p *production) {
	const failTimeout = 10 * time.Second // nginx avoids a server for this long
	for _, n := range slices.Backward(p.nodes) {
		n.Restart()
		p.awaitReady()
		keepAsking(failTimeout + time.Second)
	}
	keepAsking(2 * time.Minute)
	crashForLong(p)
}

func linksWithoutGrace(p *production) {
	p.hasLinks = true
	p.editConfig("coherence: {grace: 1m}", "")
}

// cutOffInTurn refuses the connections of one node, and later drops the packets of the other.
func cutOffInTurn(p *production) {
	for i, state := range []int{refusing, dropping} {
		p.links[i].set(state)
		keepAsking(2 * cutTime)
		p.links[i].set(passing)
		p.awaitProofs()
		keepAsking(pastBound)
	}
}

func applyNothing(p *production) {
	const doubts = "tenantry_outbox_doubts_total"
	before := p.metric(doubts)
	p.hold("lock orgs, members, teams, team_members, subscriptions in row exclusive mode", p.apply)
	keepAsking(promisedBound)
	if got := p.metric(doubts) - before; got > 0 {
		p.t.Errorf("the nodes had %v doubts, want none", got)
	}
}

// addColumn adds a name that the guide's query reads from another table.
func addColumn(p *production) {
	p.exec("alter table members add team int")
	keepAsking(pastBound)
	p.awaitProofs() // without apply
	p.apply()
}

func changeType(p *production) {
	const reads = `tenantry_origin_requests_total{kind="user-status",outcome="ok"}`
	p.exec("alter table members alter org type bigint")
	keepAsking(pastBound) // all tenants read the changed table once
	before := p.metric(reads)
	const writes = 10
	keepAsking(writes * writeInterval)
	if got := (p.metric(reads) - before) / writes; got >= warmTenants/2 {
		p.t.Errorf("a write caused %v reads, so it concerned other tenants", got)
	}
	p.apply()
}

// installBlue creates the outbox of another cluster with the same role.
func installBlue(p *production) {
	const section = "\n  postgres:\n"
	config := strings.Replace(p.config, section, section+"    outbox: tenantry_blue\n", 1)
	p.install("blue.yaml", config)
}

func applyDuringAutovacuum(p *production) {
	// These settings and dead rows give autovacuum minutes of work.
	p.exec(`alter table members
			set (fillfactor = 10, autovacuum_vacuum_cost_delay = 100, autovacuum_vacuum_cost_limit = 1);
		insert into members (org, user_id) select 40, n from generate_series(1, 5000) n;
		delete from members where role is null`)
	p.administer("alter system set autovacuum_naptime = 1", "select pg_reload_conf()")
	nodetest.Until(p.t, "autovacuum works on members", func() bool {
		return p.statistic(`select count(*) from pg_stat_progress_vacuum
			where relid = 'members'::regclass`) > 0
	})
	installBlue(p)
}

func addLargeTenant(p *production) {
	p.exec(`insert into members (org, user_id, role)
			select 40, 'user-' || n, 'member' from generate_series(1, 20000) n;
		create table users (id text primary key, status text);
		insert into users select distinct user_id, 'active' from members;
		create index on members (user_id)`)
	p.editConfig("'active' as status", "u.status")
	p.editConfig("from members m", "from members m join users u on u.id = m.user_id")
}

func loadSmallTenants(p *production) {
	rowsRead := func() int {
		keepAsking(11 * time.Second) // an idle session reports its statistics after 10 s
		return p.statistic(`select seq_tup_read + idx_tup_fetch from pg_stat_user_tables
			where relname = 'users'`)
	}
	before := rowsRead()
	loadColdTenants(p)
	got := rowsRead() - before
	p.t.Logf("the nodes read %d rows of users", got)
	if got < 50 || got >= 20_000 {
		p.t.Error("want the 50 users of the small tenants, and no scan of the table")
	}
}

func loadColdTenants(p *production) {
	for i := range 10 {
		p.expect(question{warm, firstCold + i, "ann", "docs.write", true})
	}
}

// addStandby adds a standby to both URLs. It is synchronous, so that no removed member returns.
func addStandby(p *production) {
	standby, err := p.primary.Standby()
	p.must(err)
	p.t.Cleanup(standby.Close)
	p.standby = standby
	p.administer("alter system set synchronous_standby_names = '*'", "select pg_reload_conf()")
	second := fmt.Sprintf(",127.0.0.1:%d/postgres?", standby.Port)
	p.nodesURL = strings.Replace(p.nodesURL, "/postgres?", second, 1)
	p.ownerURL = strings.Replace(p.ownerURL, "/postgres?", second+"target_session_attrs=primary&", 1)
}
