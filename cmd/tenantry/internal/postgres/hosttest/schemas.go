package hosttest

import "github.com/tenantry/tenantry/cmd/internal/postgrestest"

// Schema has the role node, which may read all tables but one.
const Schema = `
	create role node login password '` + postgrestest.HashedPassword + `';
	alter default privileges grant select on tables to node;
	create table members (org int, id int primary key, name text, credits numeric);
	create index on members (org);
	create table grants (member int, role text, primary key (member, role));
	create table backwards (role text, member int, primary key (role, member));
	create table unindexed (org int, id int);
	create table costs (operation text primary key, cost numeric, active bool);
	create table orgs (id int primary key);
	create table devices (org uuid, id uuid, primary key (org, id));
	create table parts (org int, id int, primary key (org, id)) partition by hash (org);
	create table parts_0 partition of parts for values with (modulus 1, remainder 0);
	create table guarded (org int, id int);
	alter table guarded enable row level security;
	create table private (org int, id int);
	revoke select on private from node;
	insert into members values (1, 3, 'Ann', 12345678901234567890.10), (1, 4, '1'' or ''1''=''1', 0),
		(2, 5, 'Bob', 1), (2, 6, 'BOB', 1), (2, 7, null, 1);
	insert into grants values (3, 'admin'), (3, 'sales'), (4, 'sales');
	insert into backwards select role, member from grants;
	insert into orgs values (1);
	insert into costs values ('a', 1, true);
	insert into unindexed values (1, 1);
	insert into parts values (1, 1);
	insert into guarded values (1, 1);
	insert into devices values ('` + UUID + `', '` + UUID + `')`

// Texts for the tests of [Schema].
const (
	UUID      = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"
	ByID      = "select org as tenant, id as key, credits from members"
	ByName    = "select org as tenant, name as key, id from members"
	ByUUID    = "select org as tenant, id as key from devices"
	WithRoles = "select org as tenant, id as key, " +
		"array(select role from grants where member = m.id order by 1) as roles from members m"
)

// AppSchema is closed to the node's role, as before the first migration.
const AppSchema = `
	create role app; create role other;
	create extension citext;
	grant create on schema public to app;
	create schema auth;
	create table auth.users (id int primary key, email citext unique, banned timestamptz);
	alter table auth.users owner to other;
	set role app;
	create type rank as enum ('owner', 'guest');
	create table teams (id int primary key, slug varchar(20) unique, parent int, plan text);
	create table seats (id int primary key, team int, user_id bigint, rank rank, boss int,
		ends timestamp, day date, meta jsonb, unique (team, user_id));
	create index on seats (user_id);
	create index on seats (ends);
	create table links (seat int, role int, team int, primary key (seat, role));
	create table roles (id int primary key, team int, name text);
	create table rights (role int, pattern text);
	create table invites (email citext, code text);
	create table "User" (id int primary key, "teamId" int, "endsAt" timestamptz, "order" int);
	create view active as select team, user_id as person, id from seats where ends > (select now());
	create materialized view frozen as table seats;
	create function role_names(int) returns text[] language sql stable
		as 'select array(select name from links, roles where seat = $1 and role = id)';
	reset role`

// Texts for the tests of [AppSchema].
const (
	OfSeats    = "select s.team as tenant, s.user_id as key"
	SeatsEntry = "seats: {tenant: changed.team, key: changed.user_id}"
	LinksEntry = "links: {tenant: (select team from seats where id = changed.seat), " +
		"key: (select user_id from seats where id = changed.seat)}"
	WithLinks = OfSeats + ", array(select role from links where seat = s.id order by 1) as roles " +
		"from seats s"
)

// ShapesSchema has rows that all tenants share, and rows of which only the newest counts.
const ShapesSchema = `
	create table teams (id int primary key, slug varchar(20) unique);
	create table seats (id int primary key, team int, name text, role text);
	create table roles (id int primary key, team int, slug varchar(20), name text, member int);
	create table rights (role int, pattern text);
	create table plans (id varchar(20) primary key, features text[]);
	create table subs (id int primary key, team int, plan varchar(20), serial int, is_paid bool);
	create table legacy (like subs including all);
	create table heir () inherits (legacy);
	create view paid as select id, team, plan from subs where is_paid;
	create view all_roles as select team, name from roles union select null, 'owner';
	grant select on all tables in schema public to node`

// Texts for the tests of [ShapesSchema].
const (
	OfRoles     = "select t.id as tenant, r.name as key from teams t "
	OwnOrShared = "(r.team = t.id or r.team is null)"
	SharedRoles = OfRoles + "join roles r on " + OwnOrShared
	WithRights  = SharedRoles + " where exists (select from rights where role = r.id)"
	RolesBySlug = "select t.slug as tenant, r.name as key from teams t join roles r on " +
		OwnOrShared + " left join rights on role = r.id"
	RolesByName = "select m.team as tenant, m.name as key, r.id from seats m join roles r " +
		"on r.name = m.role and (r.team = m.team or r.team is null)"
	OfSubs    = "select s.team as tenant, 1 as key, s.plan from subs s "
	OfTeams   = "select t.id as tenant, 1 as key, s.plan from teams t "
	NewestSub = OfSubs + "where id in (select max(id) from subs group by team)"

	SharedEntry = "roles: {tenant: changed.team, key: changed.name, null_tenant: all}"
	WideEntry   = "roles: {key: changed.name}"
	RightsKey   = "key: (select name from roles where id = changed.role)"
	RightsEntry = "rights: {tenant: (select team from roles where id = changed.role), " + RightsKey +
		", null_tenant: all}"
	SlugEntry = "roles: {tenant: (select slug::text from teams where id = changed.team union " +
		"select null::text where changed.team is null), key: changed.name, null_tenant: all}"
	SubsEntry = "subs: {tenant: changed.team}"
)
