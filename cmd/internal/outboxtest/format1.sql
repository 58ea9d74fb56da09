-- Tenantry: the outbox tenantry_outbox, format 1, for PostgreSQL 14 or later.
-- Run this as the owner of the tables, with psql -v ON_ERROR_STOP=1. It can run twice. Outside of a
-- transaction, it locks one table at a time, for a moment.

set client_min_messages = warning;

do $$
begin
  if not exists (select from pg_catalog.pg_roles where rolname = 'tenantry') then
    raise 'the role % does not exist; create it with LOGIN and a password', 'tenantry';
  end if;
end
$$;

create schema if not exists tenantry_outbox;

-- One row for each changed row, with the columns that name its items. A row without any concerns
-- all items of its source. Vacuum must not truncate the table, because that would block writers.
create table if not exists tenantry_outbox.outbox (
  id bigint generated always as identity primary key,
  source text,
  old_row text[],
  new_row text[]
) with (vacuum_truncate = false);

-- The number of the last round. A crash or a promotion empties unlogged tables. The counter then
-- gets a new life, which tells the nodes that commits may be gone.
create unlogged table if not exists tenantry_outbox.counter (
  one boolean primary key default true,
  life uuid not null default gen_random_uuid(),
  round bigint not null default 0
);

-- The last round that changed each kind of each tenant. The empty name stands for all.
create unlogged table if not exists tenantry_outbox.rounds (
  tenant text collate "C",
  kind text collate "C",
  round bigint not null,
  primary key (tenant, kind)
);
create index if not exists rounds_by_round on tenantry_outbox.rounds (round);

-- The rights that the migration has granted: to use a schema, or to read a table or a column. The
-- name of a column outlasts a dump, and its number outlasts a new name.
create table if not exists tenantry_outbox.grants (
  reader name not null,
  schema_name name,
  relation regclass,
  column_name name,
  column_number smallint
);

-- Bounds an outbox that no node empties. It replaces the rows that are 2,000,000 behind with one
-- that concerns everything. That row keeps the lowest ID, so no proof can pass it.
create or replace function tenantry_outbox.shed(newest bigint) returns void
language plpgsql as $$
begin
  if current_setting('transaction_isolation') = 'serializable' then
    return; -- a read could make the transaction fail at its commit
  end if;
  with gone as (
    delete from tenantry_outbox.outbox where id = any(array(
      select id from tenantry_outbox.outbox
      where id between newest - 2000000 - 8192 and newest - 2000000 for update skip locked))
    returning id)
  insert into tenantry_outbox.outbox (id) overriding system value
  select min(id) from gone having count(*) > 0;
end $$;

-- A table with its partitions and other children.
create or replace function tenantry_outbox.family(root regclass) returns setof regclass
language plpgsql stable rows 2 as $$
begin
  return query with recursive member(oid) as (
    select root::oid
    union select inhrelid from pg_catalog.pg_inherits join member on inhparent = member.oid)
  select oid::regclass from member;
end $$;

-- Whether a table logs each change with the trigger function of a source.
create or replace function tenantry_outbox.is_logged(member regclass, source text) returns boolean
language plpgsql stable as $$
begin
  return exists (
    select from pg_catalog.pg_trigger
    where tgrelid = member and tgfoid = to_regprocedure('tenantry_outbox.' || source || '()')
      and tgenabled = 'A' and tgtype = 29 and tgqual is null and tgattr = '' and not tgdeferrable);
end $$;

-- The query for the items of changed rows. The input is SQL for a JSON array of rows.
create or replace function tenantry_outbox.naming(relation text, columns text[], tenant text,
  key text, input text) returns text
language plpgsql stable as $$
declare
  typed text := (
    select string_agg(format('("#row" ->> %s)::%s as %I', n - 1, format_type(atttypid, -1), name), ', ')
    from unnest(columns) with ordinality as c(name, n)
    join pg_catalog.pg_attribute on attrelid = relation::regclass and attname = name);
begin
  return format($sql$
    select distinct "#tenant" as tenant, "#key" as key
    from jsonb_array_elements(%s) as "#rows"("#row"),
      lateral (select %s) as changed,
      lateral (select (%s)::text collate "C") as "#tenants"("#tenant"),
      lateral (select (%s)::text collate "C") as "#keys"("#key")
    where "#tenant" ~ %L and octet_length("#tenant") <= 64$sql$,
    input, typed, coalesce(tenant, $sql$''$sql$), coalesce(key, 'null'),
    case when tenant is null then '' else '^[A-Za-z0-9._-]+$' end);
end $$;

-- The place of the outbox in its history. Rounds count only within the same epoch.
create or replace function tenantry_outbox.progress() returns jsonb
language plpgsql stable set enable_seqscan = off set jit = off as $$
begin
  return (
    select jsonb_build_object(
      'format', 1, 'round', round,
      'epoch', concat_ws('/', life, extract(epoch from pg_postmaster_start_time()),
        (select oid from pg_catalog.pg_database where datname = current_database())),
      'lowest', (select min(id) from tenantry_outbox.outbox),
      'highest', (select max(id) from tenantry_outbox.outbox))
    from tenantry_outbox.counter);
end $$;

-- The progress, and the state of the triggers. Each version is a hash of catalog rows. It changes
-- with everything that can alter data or lose changes behind a trigger's back, such as TRUNCATE, a
-- detached partition, or a trigger that was off for a moment. ANALYZE and VACUUM leave it alone.
create or replace function tenantry_outbox.status() returns jsonb
language plpgsql set enable_seqscan = off set jit = off as $$
begin
  if not exists (select from tenantry_outbox.counter) then
    insert into tenantry_outbox.counter default values on conflict do nothing;
  end if;
  return tenantry_outbox.progress() || jsonb_build_object(
    'version', (
      select sha256(string_agg(concat(objid, '/', coalesce(
        (select xmin from pg_catalog.pg_class where oid = objid),
        (select xmin from pg_catalog.pg_proc where oid = objid))), ' ' order by objid)::bytea)
      from pg_catalog.pg_depend
      where refclassid = 'pg_catalog.pg_namespace'::regclass
        and refobjid = to_regnamespace('tenantry_outbox')),
    'sources', (
      select jsonb_agg(to_jsonb(s) || jsonb_build_object(
        'exists', root is not null,
        'version', (
          select sha256(string_agg(version, ' ' order by version)::bytea) from (
            select concat(c.oid, '/', c.xmin) from unnest(members) as m
            join pg_catalog.pg_class c on c.oid = m
            union all
            select concat(t.oid, '/', t.xmin) from unnest(members) as m
            join pg_catalog.pg_trigger t on tgrelid = m and starts_with(tgname, 'tenantry_outbox_')
            union all
            select concat(attnum, '/', xmin) from pg_catalog.pg_attribute where attrelid = root
          ) as versions(version)),
        'unlogged', (
          select min(m::text) from unnest(members) as m
          where not tenantry_outbox.is_logged(m, s.id)),
        'lacks', (
          select min(name) from unnest(s.columns) as name
          where not exists (
            select from pg_catalog.pg_attribute
            where attrelid = root and attname = name::name and attgenerated <> 'v'))))
      from tenantry_outbox.sources() as s, to_regclass(s.relation) as root,
        lateral (select array(select tenantry_outbox.family(root)) offset 0) as f(members)));
end $$;

-- Takes the oldest rows up to an ID out of the outbox, as the next round, and returns their items.
-- If it cannot name an item, it names more: the kind of a tenant, the kind, or everything.
create or replace function tenantry_outbox.take(up_to bigint, max_rows int, max_keys int)
returns jsonb language plpgsql set enable_seqscan = off set jit = off set row_security = off as $$
declare
  this_round bigint;
  taken tenantry_outbox.outbox[];
  s record;
  changed jsonb;
  named jsonb;
  changes jsonb := '[]';
  problem text;
begin
  if (select min(id) from tenantry_outbox.outbox) <= up_to then
    select round + 1 into strict this_round from tenantry_outbox.counter for update;
    with gone as (
      delete from tenantry_outbox.outbox as o where id = any(array(
        select id from tenantry_outbox.outbox where id <= up_to order by id limit max_rows))
      returning o)
    select array_agg(o) into taken from gone;
  end if;
  if taken is null then
    return tenantry_outbox.progress();
  end if;

  if exists (
    select from unnest(taken) as o
    where o.source is null or o.source not in (select id from tenantry_outbox.sources()))
  then
    changes := '[{"tenant": "", "kind": ""}]';
  end if;
  for s in
    select * from tenantry_outbox.sources() where id in (select source from unnest(taken))
  loop
    begin
      if exists (
        select from unnest(taken) where source = s.id and old_row is null and new_row is null)
      then
        raise 'the trigger cannot read its columns; run the migration again';
      end if;
      select jsonb_agg(distinct to_jsonb(r)) into changed
      from unnest(taken) as o, lateral (values (o.old_row), (o.new_row)) as sides(r)
      where o.source = s.id and r is not null;
      execute format($sql$
        select jsonb_agg(jsonb_build_object('tenant', tenant, 'kind', $2, 'keys', keys)) from (
          select tenant, case when count(*) <= $3 and bool_and((octet_length(key) <= 1024) is true)
            then array_agg(left(key, 1024)) end as keys
          from (%s) as items group by tenant) as tenants$sql$,
        tenantry_outbox.naming(s.relation, s.columns, s.tenant, s.key, '$1'))
      into named using changed, s.kind, max_keys;
      raise sqlstate 'TN000'; -- gives up the locks on the tables of the application
    exception
      when sqlstate 'TN000' then null;
      when lock_not_available then raise;
      when others then
        named := jsonb_build_array(jsonb_build_object('tenant', '', 'kind', s.kind));
        problem := format('kind %s, table %s: %s', s.kind, s.relation,
          case when sqlstate like '22%' then 'a value does not fit (SQLSTATE ' || sqlstate || ')'
          else sqlerrm end);
    end;
    changes := changes || coalesce(named, '[]');
  end loop;

  update tenantry_outbox.counter set round = this_round;
  insert into tenantry_outbox.rounds
  select distinct c ->> 'tenant', c ->> 'kind', this_round from jsonb_array_elements(changes) as c
  on conflict (tenant, kind) do update set round = excluded.round;
  return tenantry_outbox.progress() || jsonb_build_object(
    'taken', cardinality(taken), 'changes', changes, 'problem', problem);
end $$;

-- Runs statements that lock tables of the application. Writers queue behind a waiting lock, so it
-- waits only for a moment, and then tries again.
create or replace procedure tenantry_outbox.patiently(statements text)
language plpgsql set lock_timeout = '100ms' as $$
begin
  for try in 1..60 loop
    begin
      execute statements;
      return;
    exception when lock_not_available then
      perform pg_sleep(0.4);
    end;
  end loop;
  raise 'a long transaction or a vacuum holds a lock; run this again later: %', statements;
end $$;

-- Gives a table the trigger of a source. It also fires in sessions that replicate or restore.
create or replace procedure tenantry_outbox.attach(root regclass, source text)
language plpgsql as $$
declare
  name text := 'tenantry_outbox_' || source;
  creates text;
  enables text;
begin
  if exists (
    select from pg_catalog.pg_class
    where oid in (select tenantry_outbox.family(root)) and relkind not in ('r', 'p'))
  then
    raise '% is not a table of this database; in postgres.tables, name the tables behind it', root;
  end if;
  select
    string_agg(format('create or replace trigger %I after insert or update or delete on %s '
      'for each row execute function tenantry_outbox.%I();', name, m, source), '')
      filter (where m = root or not relispartition),
    string_agg(format('alter table %s enable always trigger %I;', m, name), '')
  into creates, enables
  from tenantry_outbox.family(root) as m join pg_catalog.pg_class on oid = m
  where not tenantry_outbox.is_logged(m, source);
  if enables is not null then
    call tenantry_outbox.patiently(concat(creates, enables));
  end if;
end $$;

-- Lets a role read what a query reads: only its columns, unless it takes whole rows.
create or replace procedure tenantry_outbox.allow(reader name, query text, whole_rows boolean)
language plpgsql as $$
declare
  r record;
begin
  execute format('create view tenantry_outbox.probe as select from (%s) as probe', query);
  for r in
    select c.oid::regclass as relation, nspname, attname, attnum
    from pg_catalog.pg_rewrite as rule
    join pg_catalog.pg_depend on classid = 'pg_catalog.pg_rewrite'::regclass and objid = rule.oid
      and refclassid = 'pg_catalog.pg_class'::regclass and refobjid <> ev_class
    join pg_catalog.pg_class as c on c.oid = refobjid and relkind in ('r', 'p', 'v', 'm', 'f')
    join pg_catalog.pg_namespace as n on n.oid = relnamespace
    left join pg_catalog.pg_attribute on attrelid = refobjid and attnum = refobjsubid
      and not whole_rows and ev_action::text not like '%:varattno 0 %'
    where ev_class = to_regclass('tenantry_outbox.probe')
  loop
    if not has_schema_privilege(reader, r.nspname::text, 'usage') then
      execute format('grant usage on schema %I to %I', r.nspname, reader);
      insert into tenantry_outbox.grants values (reader, r.nspname);
    end if;
    if not coalesce(has_column_privilege(reader, r.relation, r.attnum, 'select'),
      has_table_privilege(reader, r.relation, 'select'))
    then
      execute format('grant select %s on %s to %I', '(' || quote_ident(r.attname) || ')',
        r.relation, reader);
      insert into tenantry_outbox.grants values (reader, null, r.relation, r.attname, r.attnum);
    end if;
  end loop;
  drop view tenantry_outbox.probe;
end $$;

grant usage on schema tenantry_outbox to "tenantry";
grant select, delete on tenantry_outbox.outbox to "tenantry";
grant select, insert, update on tenantry_outbox.counter, tenantry_outbox.rounds to "tenantry";
grant execute on all functions in schema tenantry_outbox to "tenantry";

-- The rights for the queries and expressions of the kinds. A mistake in one of them ends the
-- migration before it creates a trigger.
call tenantry_outbox.allow('tenantry', 'select org as tenant, id as key, status,
  array(select role from grants where member = m.id) as roles from members m', false);
call tenantry_outbox.allow('tenantry', tenantry_outbox.naming('"grants"', array['member']::text[], '(select org from members where id = changed.member)', 'changed.member', 'null'), false);
call tenantry_outbox.allow('tenantry', tenantry_outbox.naming('"members"', array['id', 'org']::text[], 'changed.org', 'changed.id', 'null'), false);
call tenantry_outbox.allow('tenantry', tenantry_outbox.naming('"prices"', array['code']::text[], null, 'changed.code', 'null'), false);

create or replace function tenantry_outbox.log_8bd1d9e13788ca53() returns trigger language plpgsql
security definer set search_path = pg_catalog, pg_temp set datestyle = iso as $$
declare
  old_values text[];
  new_values text[];
  newest bigint;
begin
  -- A write must not fail here. The insert is outside of the block that catches errors, where each
  -- row would cost a transaction ID.
  if to_regclass('tenantry_outbox.outbox') is null then
    return null;
  end if;
  begin
    if tg_op <> 'INSERT' then
      old_values := array[case when num_nulls(old."member") = 0 then format('%s', old."member") end]::text[];
    end if;
    if tg_op <> 'DELETE' then
      new_values := array[case when num_nulls(new."member") = 0 then format('%s', new."member") end]::text[];
    end if;
  exception when others then -- a column is gone, or has another type
    old_values := null;
    new_values := null;
  end;
  insert into tenantry_outbox.outbox (source, old_row, new_row)
  values ('log_8bd1d9e13788ca53', old_values, nullif(new_values, old_values)) returning id into newest;
  if newest % 1024 = 0 then
    begin
      perform tenantry_outbox.shed(newest);
    exception when others then null;
    end;
  end if;
  return null;
end
$$;
grant execute on function tenantry_outbox.log_8bd1d9e13788ca53() to public; -- a new partition needs it
call tenantry_outbox.attach('"grants"', 'log_8bd1d9e13788ca53');

create or replace function tenantry_outbox.log_e4f79cb2d23576fa() returns trigger language plpgsql
security definer set search_path = pg_catalog, pg_temp set datestyle = iso as $$
declare
  old_values text[];
  new_values text[];
  newest bigint;
begin
  -- A write must not fail here. The insert is outside of the block that catches errors, where each
  -- row would cost a transaction ID.
  if to_regclass('tenantry_outbox.outbox') is null then
    return null;
  end if;
  begin
    if tg_op <> 'INSERT' then
      old_values := array[case when num_nulls(old."id") = 0 then format('%s', old."id") end, case when num_nulls(old."org") = 0 then format('%s', old."org") end]::text[];
    end if;
    if tg_op <> 'DELETE' then
      new_values := array[case when num_nulls(new."id") = 0 then format('%s', new."id") end, case when num_nulls(new."org") = 0 then format('%s', new."org") end]::text[];
    end if;
  exception when others then -- a column is gone, or has another type
    old_values := null;
    new_values := null;
  end;
  insert into tenantry_outbox.outbox (source, old_row, new_row)
  values ('log_e4f79cb2d23576fa', old_values, nullif(new_values, old_values)) returning id into newest;
  if newest % 1024 = 0 then
    begin
      perform tenantry_outbox.shed(newest);
    exception when others then null;
    end;
  end if;
  return null;
end
$$;
grant execute on function tenantry_outbox.log_e4f79cb2d23576fa() to public; -- a new partition needs it
call tenantry_outbox.attach('"members"', 'log_e4f79cb2d23576fa');

create or replace function tenantry_outbox.log_1ef4ef5de619ddd5() returns trigger language plpgsql
security definer set search_path = pg_catalog, pg_temp set datestyle = iso as $$
declare
  old_values text[];
  new_values text[];
  newest bigint;
begin
  -- A write must not fail here. The insert is outside of the block that catches errors, where each
  -- row would cost a transaction ID.
  if to_regclass('tenantry_outbox.outbox') is null then
    return null;
  end if;
  begin
    if tg_op <> 'INSERT' then
      old_values := array[case when num_nulls(old."code") = 0 then format('%s', old."code") end]::text[];
    end if;
    if tg_op <> 'DELETE' then
      new_values := array[case when num_nulls(new."code") = 0 then format('%s', new."code") end]::text[];
    end if;
  exception when others then -- a column is gone, or has another type
    old_values := null;
    new_values := null;
  end;
  insert into tenantry_outbox.outbox (source, old_row, new_row)
  values ('log_1ef4ef5de619ddd5', old_values, nullif(new_values, old_values)) returning id into newest;
  if newest % 1024 = 0 then
    begin
      perform tenantry_outbox.shed(newest);
    exception when others then null;
    end;
  end if;
  return null;
end
$$;
grant execute on function tenantry_outbox.log_1ef4ef5de619ddd5() to public; -- a new partition needs it
call tenantry_outbox.attach('"prices"', 'log_1ef4ef5de619ddd5');

-- How the changed rows of each table name the items of each kind.
create or replace function tenantry_outbox.sources()
returns table (id text, kind text, relation text, columns text[], tenant text, key text)
language sql immutable as $$
  select 'id', 'kind', 'relation', array['columns'], 'tenant', 'key' where false
  union all select 'log_8bd1d9e13788ca53', 'member', '"grants"', array['member']::text[], '(select org from members where id = changed.member)', 'changed.member'
  union all select 'log_e4f79cb2d23576fa', 'member', '"members"', array['id', 'org']::text[], 'changed.org', 'changed.id'
  union all select 'log_1ef4ef5de619ddd5', 'price', '"prices"', array['code']::text[], null, 'changed.code'
$$;

-- The triggers that no kind needs anymore.
do $$
declare
  obsolete regprocedure;
begin
  for obsolete in
    select oid from pg_catalog.pg_proc
    where pronamespace = 'tenantry_outbox'::regnamespace and prorettype = 'trigger'::regtype
      and proname not in (select id from tenantry_outbox.sources())
  loop
    call tenantry_outbox.patiently(format('drop function %s cascade', obsolete));
  end loop;
end $$;

reset client_min_messages;
