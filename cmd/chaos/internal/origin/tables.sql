create role app login password 'PASSWORD';
create role tenantry login password 'PASSWORD';
alter role tenantry set timezone = -8; -- a timestamp without a zone must still count as UTC
alter database postgres owner to app;
grant create on schema public to app;
set role app;

-- id is the index of an item. n is the number of its commit, and word is a status or a permission.
-- No kind depends on visits.
create table costs (
  id int, org text, name text, n bigint, version bigint, word text, ends_at timestamptz,
  visits int default 0, primary key (org, name)
);
create index on costs (ends_at);
create view shown_costs as select org, name, n, version, ends_at from costs;
grant select on shown_costs to tenantry; -- the migrations of older formats do not know it
create table roles (like costs including all);
create table configs (like costs including all);
create table balances (like costs including all) partition by hash (org);
create table balances_0 partition of balances for values with (modulus 2, remainder 0);
create table balances_1 partition of balances for values with (modulus 2, remainder 1);

-- Most changes of a user touch only the join table, which has no tenant.
create table members (
  id int primary key, org text, name text, word text, ends_at timestamp, visits int default 0,
  unique (org, name)
);
create index on members (ends_at);
create table grants (
  member int references members on delete cascade, role text, n bigint, version bigint,
  primary key (member, role)
);
