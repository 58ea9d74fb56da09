-- Tenantry: the outbox tenantry_outbox, format 2, for PostgreSQL 14 or later.
-- Run this as the owner of the tables. It is one statement, which works as a whole or changes
-- nothing. It can run twice, and replaces format 1. It locks the tables last, for a moment.
do $body0$
declare
  own_timeout text := current_setting('lock_timeout');
  own_messages text := current_setting('client_min_messages');
  patience int; -- milliseconds
  steps text[]; -- statements that lock tables
  step text;
  busy text[] := '{}'; -- the steps that have failed, the last one first
  deadline timestamptz;
  rights jsonb;
  subject text; -- the part of the file that an error concerns
  advice text;
begin
if current_setting('server_version_num')::int < 140000 then
  raise 'Tenantry needs PostgreSQL 14 or later, and this is %; upgrade the server',
    current_setting('server_version');
end if;
if not exists (select from pg_catalog.pg_roles where rolname = 'tenantry') then
  raise 'the role % does not exist; create it with LOGIN and a password', 'tenantry';
end if;
-- Writers queue behind a waiting lock. So an attempt waits only for a moment, and then gives up all
-- of its locks. Later ones wait longer, for a table that always has a writer, but end before
-- PostgreSQL looks for a deadlock.
for attempt in 1..35 loop
begin
patience := least(100 + 50 * greatest(0, attempt - 10), 750,
  ceil(750 * extract(epoch from current_setting('deadlock_timeout')::interval)));
perform set_config('lock_timeout', patience::text, true),
  set_config('client_min_messages', 'warning', true);
if to_regnamespace('tenantry_outbox') is null then
  create schema tenantry_outbox;
end if;
rights := '[]';
if to_regclass('tenantry_outbox.grants') is not null then
  select coalesce(jsonb_agg(to_jsonb(g) - 'relation' || jsonb_build_object('id', relation::oid,
    'name', (pg_identify_object('pg_catalog.pg_class'::regclass, relation, 0)).identity)), '[]')
  into rights from tenantry_outbox.grants as g;
end if;

-- The views, functions, and types of any earlier migration give way.
foreach step in array array(select format('drop %s if exists %s cascade', o.type, o.identity)
  from pg_catalog.pg_depend cross join pg_identify_object(classid, objid, 0) as o
  left join pg_catalog.pg_proc as p on classid = p.tableoid and p.oid = objid
  join pg_catalog.pg_namespace as n on refclassid = n.tableoid and refobjid = n.oid
    and n.nspname = 'tenantry_outbox'
  where o.type in ('view', 'function', 'procedure', 'type')
    and p.prorettype is distinct from 'trigger'::regtype)
loop
  execute step;
end loop;

-- How the changed rows of each table name the items of each kind.
create function tenantry_outbox.sources() returns table (
  id text, kind text, relation text, columns text[], tenants text, keys text, tenant text, key text,
  unowned boolean, times text[])
language sql immutable as $$
select 'id', 'kind', 'relation', array['columns'], 'tenants', 'keys', 'tenant', 'key', false,
  array['times'] where false
union all select 'note_8bd1d9e13788ca53', 'member', '"grants"', array['member']::text[], 'select "#value"::text from ((select org from members where id = changed.member)) as "#found"("#value") where true or ((select org from members where id = changed.member)) is null', 'select (changed.member)::text',
  '(select org from members where id = changed.member)', 'changed.member', false, array[]::text[]
union all select 'note_e4f79cb2d23576fa', 'member', '"members"', array['id', 'org']::text[], 'select (changed.org)::text', 'select (changed.id)::text',
  'changed.org', 'changed.id', false, array[]::text[]
union all select 'note_1ef4ef5de619ddd5', 'price', '"prices"', array['code']::text[], null, 'select (changed.code)::text',
  null, 'changed.code', false, array[]::text[]
$$;

-- Finds a table. Unlike to_regclass, it needs no right to the table's schema.
create function tenantry_outbox.locate(relation text) returns regclass language plpgsql stable as $$
declare
  parts name[] := parse_ident(relation);
begin
  if cardinality(parts) = 1 then
    return to_regclass(relation);
  end if;
  return (
    select c.oid from pg_catalog.pg_class as c join pg_catalog.pg_namespace as n on n.oid = relnamespace
    where nspname = parts[1] and relname = parts[2]);
end $$;

-- A table with its partitions and other children.
create function tenantry_outbox.family(root regclass) returns setof regclass
language plpgsql stable rows 2 as $$
begin
  return query with recursive member(oid) as (
    select root::oid
    union select inhrelid from pg_catalog.pg_inherits join member on inhparent = member.oid)
  select oid::regclass from member;
end $$;

-- Whether a table logs each change with the trigger function of a source.
create function tenantry_outbox.is_logged(member regclass, source text, unowned boolean)
returns boolean language plpgsql stable as $$
begin
  return exists (
    select from pg_catalog.pg_trigger
    where tgrelid = member and tgfoid = to_regprocedure('tenantry_outbox.' || source || '()')
      and (tgenabled = 'A' or (tgenabled = 'O' and unowned))
      and tgtype = 29 and tgqual is null and tgattr = '' and not tgdeferrable);
end $$;

-- One of some columns that a table does not store, or null.
create function tenantry_outbox.lacks(root regclass, columns text[]) returns text
language plpgsql stable as $$
begin
  return (
    select min(name) from unnest(columns) as name
    where not exists (
      select from pg_catalog.pg_attribute
      where attrelid = root and attname = name::name and attgenerated <> 'v'));
end $$;

-- The sources, each with what its trigger lacks.
create function tenantry_outbox.triggers() returns json language plpgsql stable as $$
begin
  return (
    select json_agg(to_jsonb(s) || jsonb_build_object(
      'exists', root is not null,
      'unlogged', (
        select min(m::text) from tenantry_outbox.family(root) as m
        where not tenantry_outbox.is_logged(m, s.id, s.unowned)),
      'lacks', tenantry_outbox.lacks(root, s.columns)))
    from tenantry_outbox.sources() as s, tenantry_outbox.locate(s.relation) as root);
end $$;

-- Returns the statements that give a table the trigger of a source, unless it has that. The
-- trigger also fires in sessions that replicate or restore, unless the table is unowned.
create function tenantry_outbox.attach(root regclass, source text) returns text[]
language plpgsql stable as $$
declare
  name text := 'tenantry_outbox_' || replace(source, 'note', 'log'); -- as in format 1
  unowned boolean := (select bool_or(s.unowned) from tenantry_outbox.sources() as s where id = source);
  creates text;
  enables text;
  locks text[]; -- one for each partition, so that the waits do not add up
  is_own boolean;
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
    string_agg(format('alter table %s enable always trigger %I;', m, name), ''),
    array_agg(format('lock table only %s in share row exclusive mode', m) order by relispartition),
    bool_and(pg_has_role(relowner, 'usage'))
  into creates, enables, locks, is_own
  from tenantry_outbox.family(root) as m join pg_catalog.pg_class on oid = m
  where not tenantry_outbox.is_logged(m, source, unowned);
  if not is_own and not unowned then
    raise '% does not own %; run this as its owner, or give it unowned: true in postgres.tables',
      current_user, root;
  end if;
  return case when is_own then locks || concat(creates, enables) else array[creates] end;
end $$;

-- Fails unless a table can have the trigger for some columns.
create function tenantry_outbox.verify(relation text, columns text[], source text) returns void
language plpgsql stable as $$
declare
  root regclass := tenantry_outbox.locate(relation);
  lacks text := tenantry_outbox.lacks(root, columns);
begin
  if root is null then
    raise 'it does not exist; %', 'correct its name or the search_path; capitals need two pairs of quotes: ''"User"''';
  end if;
  perform tenantry_outbox.attach(root, source);
  if lacks is not null then
    raise 'it has no stored column "%"; %', lacks, 'correct its name; capitals need quotes: changed."userId"';
  end if;
end $$;

create or replace function tenantry_outbox.note_8bd1d9e13788ca53() returns trigger language plpgsql
security definer set search_path = pg_catalog, pg_temp set datestyle = iso
as $$
declare
  old_values text[];
  new_values text[];
  place tid;
begin
  -- A write must not fail here. Nodes notice an outbox that is gone or closed. The insert is outside
  -- of the block that catches errors, where each row would cost a transaction ID.
  begin
    if not has_table_privilege('tenantry_outbox.outbox'::regclass, 'insert')
      or not has_table_privilege('tenantry_outbox.outbox'::regclass, 'select')
      or row_security_active('tenantry_outbox.outbox'::regclass)
    then
      return null;
    end if;
    if tg_op <> 'INSERT' then
      old_values := array[case when num_nulls(old."member") = 0 then format('%s', old."member") end]::text[];
    end if;
    if tg_op <> 'DELETE' then
      new_values := array[case when num_nulls(new."member") = 0 then format('%s', new."member") end]::text[];
    end if;
  exception
    when undefined_table or insufficient_privilege then
      return null;
    when others then -- a column is gone, or has another type
      old_values := null;
      new_values := null;
  end;
  insert into tenantry_outbox.outbox (source, old_row, new_row)
  values ('note_8bd1d9e13788ca53', old_values, nullif(new_values, old_values)) returning ctid into place;
  if place >= '(8192,0)' and hashtid(place) % 4096 = 0 then
    begin
      perform tenantry_outbox.shed();
    exception when others then null;
    end;
  end if;
  return null;
end
$$;

create or replace function tenantry_outbox.note_e4f79cb2d23576fa() returns trigger language plpgsql
security definer set search_path = pg_catalog, pg_temp set datestyle = iso
as $$
declare
  old_values text[];
  new_values text[];
  place tid;
begin
  -- A write must not fail here. Nodes notice an outbox that is gone or closed. The insert is outside
  -- of the block that catches errors, where each row would cost a transaction ID.
  begin
    if not has_table_privilege('tenantry_outbox.outbox'::regclass, 'insert')
      or not has_table_privilege('tenantry_outbox.outbox'::regclass, 'select')
      or row_security_active('tenantry_outbox.outbox'::regclass)
    then
      return null;
    end if;
    if tg_op <> 'INSERT' then
      old_values := array[case when num_nulls(old."id") = 0 then format('%s', old."id") end, case when num_nulls(old."org") = 0 then format('%s', old."org") end]::text[];
    end if;
    if tg_op <> 'DELETE' then
      new_values := array[case when num_nulls(new."id") = 0 then format('%s', new."id") end, case when num_nulls(new."org") = 0 then format('%s', new."org") end]::text[];
    end if;
  exception
    when undefined_table or insufficient_privilege then
      return null;
    when others then -- a column is gone, or has another type
      old_values := null;
      new_values := null;
  end;
  insert into tenantry_outbox.outbox (source, old_row, new_row)
  values ('note_e4f79cb2d23576fa', old_values, nullif(new_values, old_values)) returning ctid into place;
  if place >= '(8192,0)' and hashtid(place) % 4096 = 0 then
    begin
      perform tenantry_outbox.shed();
    exception when others then null;
    end;
  end if;
  return null;
end
$$;

create or replace function tenantry_outbox.note_1ef4ef5de619ddd5() returns trigger language plpgsql
security definer set search_path = pg_catalog, pg_temp set datestyle = iso
as $$
declare
  old_values text[];
  new_values text[];
  place tid;
begin
  -- A write must not fail here. Nodes notice an outbox that is gone or closed. The insert is outside
  -- of the block that catches errors, where each row would cost a transaction ID.
  begin
    if not has_table_privilege('tenantry_outbox.outbox'::regclass, 'insert')
      or not has_table_privilege('tenantry_outbox.outbox'::regclass, 'select')
      or row_security_active('tenantry_outbox.outbox'::regclass)
    then
      return null;
    end if;
    if tg_op <> 'INSERT' then
      old_values := array[case when num_nulls(old."code") = 0 then format('%s', old."code") end]::text[];
    end if;
    if tg_op <> 'DELETE' then
      new_values := array[case when num_nulls(new."code") = 0 then format('%s', new."code") end]::text[];
    end if;
  exception
    when undefined_table or insufficient_privilege then
      return null;
    when others then -- a column is gone, or has another type
      old_values := null;
      new_values := null;
  end;
  insert into tenantry_outbox.outbox (source, old_row, new_row)
  values ('note_1ef4ef5de619ddd5', old_values, nullif(new_values, old_values)) returning ctid into place;
  if place >= '(8192,0)' and hashtid(place) % 4096 = 0 then
    begin
      perform tenantry_outbox.shed();
    exception when others then null;
    end;
  end if;
  return null;
end
$$;

-- A row of the outbox.
create type tenantry_outbox.note as (
  place tid, xid bigint, at timestamptz, source text, old_row text[], new_row text[]);

-- The transactions that have ended.
create function tenantry_outbox.ended() returns int8multirange language plpgsql stable as $$
begin
  return (
    select int8multirange(int8range(1, pg_snapshot_xmax(s)::text::bigint)) - coalesce((
      select range_agg(int8range(x::text::bigint, x::text::bigint + 1)) from pg_snapshot_xip(s) as x),
      '{}')
    from pg_current_snapshot() as s);
end $$;

-- The rows that wait, with a limit for each span of transactions and one for all. The spans leave
-- out relayed and open transactions, so neither dead nor uncommitted rows slow this down.
create function tenantry_outbox.waiting(per_span int default 1, total int default 1)
returns setof tenantry_outbox.note language plpgsql stable
set enable_seqscan = off set enable_bitmapscan = off set jit = off set row_security = off
set plan_cache_mode = force_generic_plan set lock_timeout = 100 as $$
declare
  span record;
  returned int;
begin
  for span in
    select partial as low, partial + 1 as high, since from tenantry_outbox.latest where partial > 0
    union all
    select lower(r), upper(r), '-infinity'
    from tenantry_outbox.latest, unnest(tenantry_outbox.ended() - done) as r
  loop
    return query select ctid, xid, at, source, old_row, new_row from tenantry_outbox.outbox
      where (xid, at) >= (span.low, span.since) and xid < span.high
      order by xid, at limit least(per_span, total);
    get diagnostics returned = row_count;
    total := total - returned;
    exit when total = 0;
  end loop;
end $$;

-- The place of the outbox in its history. Rounds count only within the same epoch. Each commit so
-- far is relayed once no row waits with an ID up to the highest.
create function tenantry_outbox.progress() returns json
language plpgsql stable set enable_seqscan = off set jit = off as $$
begin
  return (
    select json_strip_nulls(json_build_object(
      'format', 2, 'round', round,
      'epoch', concat_ws('/', life, extract(epoch from pg_postmaster_start_time()),
        (select oid from pg_catalog.pg_database where datname = current_database())),
      'lowest', lowest, 'highest', case when lowest > 0 then upper(tenantry_outbox.ended()) - 1 end))
    from tenantry_outbox.latest,
      (select min(xid) from tenantry_outbox.waiting(1, 1000000)) as w(lowest));
end $$;

-- Waits until no other transaction adds to the counter. A lock on the table would wait for vacuum.
create function tenantry_outbox.take_turn() returns void language plpgsql set lock_timeout = '2s' as $$
begin
  perform pg_advisory_xact_lock(hashtext('tenantry_outbox'), 2);
end $$;

-- An estimate of the rows in the outbox.
create function tenantry_outbox.size() returns bigint language plpgsql as $$
declare
  outbox regclass := 'tenantry_outbox.outbox';
begin
  return pg_stat_get_live_tuples(outbox) + pg_stat_get_xact_tuples_inserted(outbox)
    - pg_stat_get_xact_tuples_deleted(outbox);
end $$;

-- Some pages of the outbox, by chance. Calling random() would disturb a writer's setseed().
create function tenantry_outbox.sample(pages int, out low tid, out high tid) language plpgsql as $$
declare
  samples bigint := pg_relation_size('tenantry_outbox.outbox') / 8192 / pages + 1;
  page bigint := abs(hashtext(clock_timestamp()::text)::bigint) % samples * pages;
begin
  low := format('(%s,0)', page);
  high := format('(%s,0)', page + pages);
end $$;

-- Bounds an outbox that no node empties. It replaces some rows with one that concerns everything.
-- That row has the lowest ID, which is never done, so no proof can pass it. Rows that a relay is
-- about to take stay, because the relay would wait for the writer.
create function tenantry_outbox.shed() returns void
language plpgsql set enable_seqscan = off set enable_tidscan = on set jit = off as $$
declare
  pages record;
begin
  if current_setting('transaction_isolation') = 'serializable' then
    return; -- a read could make the transaction fail at its commit
  end if;
  if tenantry_outbox.size() < 2000000 then
    return;
  end if;
  pages := tenantry_outbox.sample(256);
  with gone as (
    delete from tenantry_outbox.outbox where ctid = any(array(
      select ctid from tenantry_outbox.outbox
      where ctid >= pages.low and ctid < pages.high and at < clock_timestamp() - interval '2 s'
      for update skip locked))
    returning 1)
  insert into tenantry_outbox.outbox (xid) select 1 from gone having count(*) > 0;
end $$;

-- Keeps the counter usable and the outbox cheap to poll. Usually it writes nothing.
create function tenantry_outbox.tidy() returns void language plpgsql set jit = off as $$
declare
  index regclass := 'tenantry_outbox.outbox_in_order';
  pages record := tenantry_outbox.sample(32);
  fetched bigint;
begin
  -- A new life tells the nodes that commits may be gone.
  if not exists (select from tenantry_outbox.latest) then
    perform tenantry_outbox.take_turn();
    with gone as (
      delete from tenantry_outbox.counter where not exists (select from tenantry_outbox.latest)
      returning round)
    insert into tenantry_outbox.counter (round, life, done, prepared)
    select coalesce(max(round) + 1, 0), gen_random_uuid(), '{}', array(
      select transaction from pg_catalog.pg_prepared_xacts where database = current_database())
    from gone having not exists (select from tenantry_outbox.latest);
  end if;

  -- No round would ever take the restored rows whose IDs are done, or are yet to come.
  if exists (
    select from tenantry_outbox.outbox
    where ctid >= pages.low and ctid < pages.high and not xid <@ (select tenantry_outbox.due()))
  then
    perform tenantry_outbox.take_turn();
    delete from tenantry_outbox.outbox where ctid = any(array(
      select ctid from tenantry_outbox.outbox where not xid <@ (select tenantry_outbox.due())
      limit 100000));
  end if;

  -- Only a round moves the position. So without one, each poll would pass the rows of a rollback.
  fetched := pg_stat_get_xact_blocks_fetched(index);
  perform from tenantry_outbox.waiting();
  if not found and pg_stat_get_xact_blocks_fetched(index) - fetched > 16 then
    perform tenantry_outbox.take_turn();
    with moved as (
      insert into tenantry_outbox.counter (round, life, prepared, done)
      select round, life, prepared, tenantry_outbox.ended() - '{[1,1]}' from tenantry_outbox.latest
      where not exists (select from tenantry_outbox.waiting())
      returning round)
    delete from tenantry_outbox.counter where tenants is null
      and (round, xid) = (select round, xid from tenantry_outbox.latest join moved using (round));
  end if;
end $$;

-- The transactions whose rows may wait.
create function tenantry_outbox.due() returns int8multirange language plpgsql stable as $$
begin
  return (
    select tenantry_outbox.ended() - done
      + int8multirange(int8range(coalesce(partial, 1), coalesce(partial, 1) + 1))
    from tenantry_outbox.latest);
end $$;
-- The progress, and a version that changes with the outbox's own objects. It also changes if the
-- triggers lose their rights, or a prepared transaction from before a crash ends.
create function tenantry_outbox.status() returns json
language plpgsql set enable_seqscan = off set jit = off as $$
declare
  schema regnamespace := 'tenantry_outbox';
  outbox regclass := 'tenantry_outbox.outbox';
  backlog bigint;
  is_check boolean := current_setting('transaction_read_only');
begin
  if not is_check then
    perform tenantry_outbox.tidy();
  end if;
  backlog := (select count(*) from tenantry_outbox.waiting(1000, 1000));
  return coalesce(tenantry_outbox.progress()::jsonb, case when is_check then jsonb '{"format": 2}' end) || (
    select jsonb_build_object(
      'backlog', case when backlog < 1000 then backlog else greatest(backlog, tenantry_outbox.size()) end,
      'mute', bool_or(is_mute),
      'version', concat_ws('/',
        sum(hashtextextended(concat(objid, '/', c.xmin, p.xmin, is_mute), 0)),
        (select xmin from pg_catalog.pg_namespace where oid = schema),
        (select count(*) from tenantry_outbox.latest, pg_catalog.pg_prepared_xacts as x
          where x.transaction = any(latest.prepared))))
    from pg_catalog.pg_depend
    left join pg_catalog.pg_class as c on classid = c.tableoid and c.oid = objid
    left join pg_catalog.pg_proc as p on classid = p.tableoid and p.oid = objid,
    lateral (
      select prosecdef and not (has_schema_privilege(proowner, schema, 'usage')
        and has_table_privilege(proowner, outbox, 'insert')
        and has_table_privilege(proowner, outbox, 'select'))) as rights(is_mute)
    where refclassid = 'pg_catalog.pg_namespace'::regclass and refobjid = schema);
end $$;

-- The query for the items of changed rows. The input is SQL for a JSON array of rows. Tenants and
-- keys are queries, whose rows may be many. Beyond its bounds, it names whole kinds, or all tenants.
create function tenantry_outbox.naming(relation text, columns text[], tenants text, keys text,
  input text) returns text
language plpgsql stable as $$
declare
  typed text := (
    select string_agg(format('("#row" ->> %s)::%s as %I', n - 1, format_type(atttypid, -1), name), ', ')
    from unnest(columns) with ordinality as c(name, n)
    join pg_catalog.pg_attribute on attrelid = tenantry_outbox.locate(relation) and attname = name);
begin
  return format($sql$
    with "#names" as materialized (
      select "#tenant" as tenant, case when cardinality("#keys") between 1 and 100 then "#keys" end as keys,
        cardinality("#tenants") > 100000 as is_cut
      from jsonb_array_elements(%s) as "#rows"("#row"),
        lateral (select %s) as changed,
        lateral (select array(%s limit 101), array(%s limit 100001) offset 0) as "#found"("#keys", "#tenants"),
        lateral (select distinct unnest("#tenants") collate "C") as "#each"("#tenant")
      limit 10001),
    "#all"(has_tenants, has_keys) as (
      select count(*) <= 10000 and not bool_or(is_cut), sum(cardinality(keys)) <= 10000 from "#names")
    select distinct tenant, key collate "C" as key
    from "#names", "#all", unnest(coalesce(case when has_keys then keys end, '{null}')) as key
    where has_tenants and tenant ~ %L and octet_length(tenant) <= 64
    union all select '', null from "#all" where not has_tenants$sql$,
    input, typed, coalesce(keys, 'select null::text'), coalesce(tenants, $sql$select ''::text$sql$),
    case when tenants is null then '' else '^[A-Za-z0-9._-]+$' end);
end $$;

-- Returns the items of some rows. If it cannot name an item, it names more: the kind of a tenant,
-- the kind, or everything. So no row can stop the relay. Row security is an error, except for the
-- kinds in the setting tenantry.open_kinds, whose policies the node has checked.
create function tenantry_outbox.items(taken tenantry_outbox.note[], max_keys int,
  out changes jsonb, out problem text)
language plpgsql set enable_seqscan = off set jit = off set row_security = off as $$
declare
  -- The text of another encoding may have no form in UTF-8, and would fail the whole result.
  unsafe text := case when getdatabaseencoding() <> 'UTF8' then '[^ -~]' end;
  open_kinds text[] := string_to_array(concat(current_setting('tenantry.open_kinds', true)), ' ');
  s record;
  changed jsonb;
  named jsonb;
  is_late boolean := false;
begin
  changes := '[]';
  if exists (
    select from unnest(taken) as o
    where o.source is null or o.source not in (select id from tenantry_outbox.sources()))
  then
    changes := '[{"tenant": "", "kind": ""}]';
  end if;
  for s in
    select * from tenantry_outbox.sources() where id in (select source from unnest(taken))
  loop
    named := jsonb_build_array(jsonb_build_object('tenant', '', 'kind', s.kind));
    begin
      if is_late then
        raise 'an expression is too slow; give its look-up an index';
      end if;
      if exists (
        select from unnest(taken) where source = s.id and old_row is null and new_row is null)
      then
        raise 'the trigger cannot read its columns; run the migration again';
      end if;
      select jsonb_agg(distinct to_jsonb(r)) into changed
      from unnest(taken) as o, lateral (values (o.old_row), (o.new_row)) as sides(r)
      where o.source = s.id and r is not null;
      perform set_config('row_security', (s.kind = any(open_kinds))::text, true);
      execute format($sql$
        select jsonb_agg(jsonb_build_object('tenant', tenant, 'kind', $2, 'keys', keys)) from (
          select tenant, case when count(*) <= $3
            and bool_and((octet_length(key) <= 1024 and ($4 is null or key !~ $4)) is true)
            then array_agg(left(key, 1024)) end as keys
          from (%s) as items group by tenant) as tenants$sql$,
        tenantry_outbox.naming(s.relation, s.columns, s.tenants, s.keys, '$1'))
      into named using changed, s.kind, max_keys, unsafe;
      raise sqlstate 'TN000'; -- gives up the locks on the tables of the application
    exception
      when sqlstate 'TN000' then null;
      when lock_not_available then raise;
      when query_canceled or assert_failure or others then
        if sqlstate = '57014' and cardinality(taken) > 1 then
          raise; -- the node tries fewer rows
        end if;
        is_late := is_late or sqlstate = '57014';
        problem := format('kind %s, table %s: %s', s.kind, s.relation,
          case when sqlstate like '22%' then 'a value does not fit (SQLSTATE ' || sqlstate || ')'
          else left(sqlerrm, 1000) end);
        problem := coalesce(regexp_replace(problem collate "C", unsafe, '_', 'g'), problem);
    end;
    changes := changes || coalesce(named, '[]');
  end loop;
end $$;

-- Takes rows out of the outbox as the next round, if one with an ID up to up_to waits.
create function tenantry_outbox.take(up_to bigint, max_rows int, max_keys int) returns json
language plpgsql set enable_seqscan = off set enable_tidscan = on set jit = off
set plan_cache_mode = force_generic_plan as $$
declare
  taken tenantry_outbox.note[];
  ended int8multirange;
  last_row tenantry_outbox.note;
  items record;
  this_round bigint;
begin
  if exists (select from tenantry_outbox.waiting(1, 1000000) where xid <= up_to) then
    perform tenantry_outbox.take_turn();
    with picked as (select * from tenantry_outbox.waiting(max_rows, max_rows)),
    gone as (delete from tenantry_outbox.outbox where ctid = any(array(select place from picked)))
    select array_agg(picked::tenantry_outbox.note), tenantry_outbox.ended() into taken, ended from picked;
  end if;
  if taken is null then
    return tenantry_outbox.progress();
  end if;
  items := tenantry_outbox.items(taken, max_keys);

  last_row := taken[max_rows]; -- null unless more rows may wait
  insert into tenantry_outbox.counter (round, life, prepared, done, partial, since, tenants, kinds)
  select round + 1, life, prepared,
    case when last_row.xid = partial then done
    else done + ended * int8multirange(int8range(1, last_row.xid + 1)) - '{[1,1]}' end,
    last_row.xid, last_row.at, coalesce(pairs.tenants, '{}'), pairs.kinds
  from tenantry_outbox.latest, (
    select array_agg(tenant) as tenants, array_agg(kind) as kinds from (
      select distinct tenant collate "C", kind collate "C"
      from jsonb_to_recordset(items.changes) as c(tenant text, kind text)) as c) as pairs
  returning round into strict this_round;
  delete from tenantry_outbox.counter where round = this_round - 5000;
  return tenantry_outbox.progress()::jsonb || jsonb_build_object(
    'taken', cardinality(taken), 'changes', items.changes, 'problem', items.problem);
end $$;
-- The query for the rows of a source that have one of some times in a span, whose ends are SQL. A
-- time that equals the end has not passed yet: "ends_at >= now()" still holds.
create function tenantry_outbox.passing(relation text, columns text[], times text[], since text,
  until text) returns text
language plpgsql stable as $$
declare
  root regclass := relation;
  wrong text := (
    select min(name) from unnest(times) as name
    where not exists (
      select from pg_catalog.pg_attribute join pg_catalog.pg_type as t on t.oid = atttypid
      where attrelid = root and attname = name::name -- a domain has the output of its base type
        and typoutput in ('timestamptz_out'::regproc, 'timestamp_out'::regproc)));
  noted text := (
    select string_agg(format('case when num_nulls(%1$I) = 0 then format(%2$L, %1$I) end', name, '%s'),
      ', ' order by n)
    from unnest(columns) with ordinality as c(name, n));
begin
  if wrong is not null then
    raise 'table % has no column % of the type timestamptz or timestamp; correct times in postgres.tables',
      root, quote_ident(wrong) using hint = 'A name with capitals needs two pairs of quotes: ''"endsAt"''.';
  end if;
  return (
    select string_agg(format(
      'select %1$I::timestamptz as at, array[%2$s]::text[] as new_row from %3$s '
      'where %1$I >= %4$s and %1$I < %5$s', name, noted, root, since, until), ' union all ')
    from unnest(times) as name);
end $$;

-- Puts the rows into the outbox whose time has passed since the caller's last look, unless another
-- node has done so. Without such rows, it writes nothing. It returns the time of this look, and the
-- kinds that the caller must doubt, because their table has too many such rows or cannot be read.
--
-- The clock is read before the tables. So a row that a look cannot see commits after its time, and
-- its trigger reports it. Row security is as in the function items.
create function tenantry_outbox.look(last_look timestamptz, max_rows int) returns json
language plpgsql set timezone = 'UTC' set datestyle = iso set lock_timeout = 50
set enable_seqscan = off set jit = off set row_security = off as $$
declare
  this_look timestamptz := clock_timestamp();
  open_kinds text[] := string_to_array(concat(current_setting('tenantry.open_kinds', true)), ' ');
  s record;
  of_source jsonb;
  of_all jsonb := '[]';
  doubted text[];
  problem text;
  is_late boolean := false;
begin
  -- After the clock has stepped back, these times will pass again.
  delete from tenantry_outbox.looks where until > (select clock_timestamp());
  for s in
    select id, relation, columns, array_agg(distinct kind) as kinds, array_agg(distinct name) as times
    from tenantry_outbox.sources(), unnest(times) as name
    where last_look is not null group by id, relation, columns
  loop
    of_source := null;
    begin
      if doubted is not null then -- a migration may hold many tables, and all kinds wait
        set local lock_timeout = 1;
      end if;
      if not is_late then -- a statement times out only once
        perform set_config('row_security', (s.kinds && open_kinds)::text, true);
        execute format($sql$
          select coalesce(jsonb_agg(r), '[]') from (select $3 as source, * from (%s) as r limit $4) as r$sql$,
          tenantry_outbox.passing(s.relation, s.columns, s.times, '$1', '$2'))
        into of_source using last_look, this_look, s.id, max_rows + 1;
      end if;
      -- A locked table of a look-up would hold up the round of these rows, and so all kinds.
      if of_source <> '[]' then
        perform set_config('row_security', 'on', true); -- no row is read
        execute (
          select string_agg(tenantry_outbox.naming(relation, columns, tenants, keys, 'null'), ';')
          from tenantry_outbox.sources() where id = s.id);
      end if;
      raise sqlstate 'TN000'; -- gives up the locks on the tables of the application
    exception
      when sqlstate 'TN000' then null;
      when lock_not_available then of_source := null;
      when query_canceled or others then
        of_source := null;
        is_late := sqlstate = '57014';
        problem := format('table %s: %s', s.relation, left(sqlerrm, 1000));
    end;
    if jsonb_array_length(of_source) <= max_rows then
      of_all := of_all || of_source;
    else
      doubted := doubted || s.kinds;
    end if;
  end loop;

  if of_all <> '[]' then
    perform tenantry_outbox.take_turn();
    with noted as (
      insert into tenantry_outbox.outbox (source, new_row)
      select source, new_row from jsonb_to_recordset(of_all) as r(source text, at timestamptz, new_row text[])
      where not exists (
        select from tenantry_outbox.looks as l
        where l.until > last_look and l.source = r.source and r.at >= l.since and r.at < l.until)
      returning source),
    -- The lower end spares the dead rows that a long snapshot keeps.
    forgotten as (
      delete from tenantry_outbox.looks where until < this_look - interval '10 s'
        and until >= (select max(until) - interval '1 min' from tenantry_outbox.looks))
    insert into tenantry_outbox.looks select distinct source, last_look, this_look from noted;
  end if;
  return json_strip_nulls(json_build_object('at', this_look, 'doubted', doubted, 'problem', problem));
end $$;
-- Grants one right that a role lacks: to use a schema, to read a table or a column, or to run a
-- function. Returns its row for the view grants, in an array.
create function tenantry_outbox.allow(reader name, class regclass, id oid, column_number int)
returns jsonb language plpgsql as $$
declare
  name text := (pg_identify_object(class, id, 0)).identity;
  column_name name := (
    select attname from pg_catalog.pg_attribute where attrelid = id and attnum = column_number);
  statement text;
  granted jsonb;
begin
  for is_granted in 0..1 loop
    if (case class
      when 'pg_catalog.pg_namespace'::regclass then has_schema_privilege(reader, id, 'usage')
      when 'pg_catalog.pg_proc'::regclass then has_function_privilege(reader, id, 'execute')
      else coalesce(has_column_privilege(reader, id, column_name, 'select'),
        has_table_privilege(reader, id, 'select')) end)
    then
      return coalesce(granted, '[]');
    end if;
    exit when is_granted = 1;
    case class
    when 'pg_catalog.pg_namespace'::regclass then
      statement := format('grant usage on schema %s to %I', name, reader);
      granted := jsonb_build_object('schema_name', (parse_ident(name))[1]);
    when 'pg_catalog.pg_proc'::regclass then
      statement := format('grant execute on routine %s to %I', name, reader);
      granted := jsonb_build_object('routine', name);
    else
      statement := format('grant select %s on %s to %I', '(' || quote_ident(column_name) || ')',
        name, reader);
      granted := jsonb_build_object('name', name, 'id', id, 'column_name', column_name,
        'column_number', nullif(column_number, 0));
    end case;
    granted := jsonb_build_array(granted || jsonb_build_object('reader', reader));
    begin
      execute statement;
    exception when insufficient_privilege then null;
    end;
  end loop;
  raise warning '% may not pass on this right; let its owner run: %', current_user, statement;
  return '[]';
end $$;

-- Lets a role run a query. It may read only the query's columns, unless that takes whole rows.
create function tenantry_outbox.allow(reader name, query text, whole_rows boolean) returns jsonb
language plpgsql as $$
declare
  needs jsonb;
  need record;
  granted jsonb := '[]';
begin
  begin
    execute format('create view tenantry_outbox.probe as select from (%s) as probe', query);
    -- Behind a view, the role needs the functions. It needs the tables only for security_invoker.
    with recursive rule(oid, is_named, is_invoker) as (
      select oid, true, true from pg_catalog.pg_rewrite
      where ev_class = to_regclass('tenantry_outbox.probe')
      union
      select r.oid, false, exists (
        select from pg_options_to_table(c.reloptions)
        where case when option_name = 'security_invoker' then option_value::boolean end)
      from rule
      join pg_catalog.pg_depend on classid = 'pg_catalog.pg_rewrite'::regclass and objid = rule.oid
      join pg_catalog.pg_class as c on refclassid = c.tableoid and c.oid = refobjid and relkind = 'v'
      join pg_catalog.pg_rewrite as r on ev_class = c.oid and ev_type = '1' and r.oid <> rule.oid)
    select jsonb_agg(distinct to_jsonb(n)) into needs
    from rule
    join pg_catalog.pg_rewrite as r on r.oid = rule.oid
    join pg_catalog.pg_depend on classid = r.tableoid and objid = r.oid and refobjid <> ev_class,
    lateral (
      select tableoid, oid, 0 from pg_catalog.pg_namespace
      where is_named and quote_ident(nspname) = (pg_identify_object(refclassid, refobjid, 0)).schema
      union all
      select tableoid, oid,
        case when whole_rows or ev_action::text like '%:varattno 0 %' then 0 else refobjsubid end
      from pg_catalog.pg_class
      where is_invoker and refclassid = tableoid and oid = refobjid
        and relkind in ('r', 'p', 'v', 'm', 'f')
      union all
      select refclassid, refobjid, 0 where refclassid = 'pg_catalog.pg_proc'::regclass
      union all
      select 'pg_catalog.pg_proc'::regclass, oprcode, 0 from pg_catalog.pg_operator
      where refclassid = tableoid and oid = refobjid) as n(class, id, column_number);
    raise sqlstate 'TN000'; -- removes the view, and gives up its locks
  exception when sqlstate 'TN000' then null;
  end;
  for need in
    -- A function calls others with the rights of its caller. Only its text may show which.
    with recursive needed as (
      select * from jsonb_to_recordset(needs) as n(class oid, id oid, column_number int)
      union
      select f.tableoid, called.oid, 0 from needed
      join pg_catalog.pg_proc as f on class = f.tableoid and f.oid = id and not prosecdef,
      lateral (
        select refobjid from pg_catalog.pg_depend
        where classid = f.tableoid and objid = f.oid and refclassid = classid
        union all
        select p.oid from regexp_matches(f.prosrc, '([[:alnum:]_]+)"*[[:space:]]*[(]', 'g') as m
        join pg_catalog.pg_proc as p on p.proname in (m[1]::name, lower(m[1])::name)
        where p.oid >= 16384 and (pg_function_is_visible(p.oid)
          or position(p.pronamespace::regnamespace::text in f.prosrc) > 0)) as called(oid))
    select * from needed order by class desc -- a schema comes before its objects
  loop
    granted := granted || tenantry_outbox.allow(reader, need.class, need.id, need.column_number);
  end loop;
  return granted;
end $$;
-- The rights for the queries and expressions of the kinds.
rights := rights || tenantry_outbox.allow('tenantry',
  'pg_catalog.pg_namespace', to_regnamespace('tenantry_outbox'), 0);
subject := 'kinds.yaml:7: kind member: the query fails: ';
rights := rights || tenantry_outbox.allow('tenantry', 'select org as tenant, id as key, status,
  array(select role from grants where member = m.id) as roles from members m', false);
subject := 'kinds.yaml:12: kind member, table "grants": ';
perform tenantry_outbox.verify('"grants"', array['member']::text[], 'note_8bd1d9e13788ca53');
subject := 'kinds.yaml:11: kind member, table "members": ';
perform tenantry_outbox.verify('"members"', array['id', 'org']::text[], 'note_e4f79cb2d23576fa');
subject := 'kinds.yaml:19: kind price, table "prices": ';
perform tenantry_outbox.verify('"prices"', array['code']::text[], 'note_1ef4ef5de619ddd5');
subject := 'kinds.yaml:12: kind member, table "grants": ';
rights := rights || tenantry_outbox.allow('tenantry',
  tenantry_outbox.naming('"grants"', array['member']::text[], 'select "#value"::text from ((select org from members where id = changed.member)) as "#found"("#value") where true or ((select org from members where id = changed.member)) is null', 'select (changed.member)::text', 'null'), false);
subject := 'kinds.yaml:11: kind member, table "members": ';
rights := rights || tenantry_outbox.allow('tenantry',
  tenantry_outbox.naming('"members"', array['id', 'org']::text[], 'select (changed.org)::text', 'select (changed.id)::text', 'null'), false);
subject := 'kinds.yaml:19: kind price, table "prices": ';
rights := rights || tenantry_outbox.allow('tenantry',
  tenantry_outbox.naming('"prices"', array['code']::text[], null, 'select (changed.code)::text', 'null'), false);
subject := null;

-- The triggers, without those that no kind needs anymore. The tables of format 1 go while no writer
-- is in a trigger. Their rows are not needed, because nodes doubt everything after a migration.
steps := array(
  select unnest(tenantry_outbox.attach(relation::regclass, id))
  from (select distinct relation, id from tenantry_outbox.sources() order by 1) as s)
  || array(
  select format('drop trigger if exists %I on %s', tgname, tgrelid::regclass)
  from pg_catalog.pg_trigger join pg_catalog.pg_class as c on c.oid = tgrelid
  where tgparentid = 0 and pg_has_role(relowner, 'usage')
    and tgfoid in (select to_regproc('tenantry_outbox.' || id) from tenantry_outbox.sources())
    and (tgfoid, tgrelid) not in (
      select to_regproc('tenantry_outbox.' || id), tenantry_outbox.family(relation::regclass)
      from tenantry_outbox.sources()))
  || array(select format('drop %s if exists %s cascade', o.type, o.identity)
  from pg_catalog.pg_depend cross join pg_identify_object(classid, objid, 0) as o
  left join pg_catalog.pg_proc as p on classid = p.tableoid and p.oid = objid
  join pg_catalog.pg_namespace as n on refclassid = n.tableoid and refobjid = n.oid
    and n.nspname = 'tenantry_outbox'
  where p.prorettype = 'trigger'::regtype
    and p.proname not in (select id from tenantry_outbox.sources()))
  || array(select format('drop %s if exists %s cascade', o.type, o.identity)
  from pg_catalog.pg_depend cross join pg_identify_object(classid, objid, 0) as o
  left join pg_catalog.pg_proc as p on classid = p.tableoid and p.oid = objid
  join pg_catalog.pg_namespace as n on refclassid = n.tableoid and refobjid = n.oid
    and n.nspname = 'tenantry_outbox'
  where o.type = 'table' and o.name in ('outbox', 'counter', 'rounds', 'grants')
    and not exists (select from pg_catalog.pg_attribute where attrelid = objid and attname = 'xid'));
-- A busy table comes first in the next attempt, so that no other table is locked during its wait.
deadline := clock_timestamp() + (patience + 150) * interval '1 ms';
for step in
  select s from unnest(steps) with ordinality as t(s, n)
  where s is not null order by array_position(busy, s), n
loop
  perform set_config('lock_timeout', greatest(1, least(patience,
    round(1000 * extract(epoch from deadline - clock_timestamp()))))::text, true);
  execute step;
end loop;

-- The tables are unlogged, so no publication has them. A crash or a promotion empties them, which
-- begins a new epoch anyway. They have no sequence, which would change the writer's lastval(), and
-- no constraint that a restore could violate.

-- One row for each changed row, with the columns that name its items. A row without any concerns
-- all items of its source. Vacuum must not truncate the table, because that would block writers.
if to_regclass('tenantry_outbox.outbox') is null then
  create unlogged table tenantry_outbox.outbox (
    xid bigint default pg_current_xact_id()::text::bigint,
    at timestamptz default clock_timestamp(),
    source text,
    old_row text[],
    new_row text[]
  ) with (vacuum_truncate = false);
  create index outbox_in_order on tenantry_outbox.outbox (xid, at);
end if;

-- One row for each of the last 5,000 rounds. No row is updated, because a reader would have to pass
-- all old versions that a long snapshot keeps.
if to_regclass('tenantry_outbox.counter') is null then
  create unlogged table tenantry_outbox.counter (
    round bigint,
    xid bigint default pg_current_xact_id()::text::bigint,
    life uuid,
    prepared xid[], -- the transactions from before this life, whose rows may be gone
    done int8multirange, -- the transactions whose rows are relayed, except for the next one
    partial bigint, -- a large transaction, whose rows wait from the time since on
    since timestamptz,
    tenants text[], -- with kinds, the pairs that the round changed; the empty name stands for all
    kinds text[]
  ) with (vacuum_truncate = false);
  create index counter_in_order on tenantry_outbox.counter (round, xid);
end if;

-- The spans of time whose rows a node has lately put into the outbox. Other nodes leave them out.
if to_regclass('tenantry_outbox.looks') is null then
  create unlogged table tenantry_outbox.looks (source text, since timestamptz, until timestamptz)
  with (vacuum_truncate = false);
  create index looks_in_order on tenantry_outbox.looks (until);
end if;

-- The last round, unless a restore has written it: its IDs may belong to another server.
create view tenantry_outbox.latest as
select round, xid, life, prepared, done, partial, since
from (select xmin as writer, * from tenantry_outbox.counter order by round desc, xid desc limit 1) c
where writer::text::bigint = xid % 4294967296;

-- The changes of each round. A forgotten round has changed everything.
create view tenantry_outbox.rounds as
select tenant, kind, round from tenantry_outbox.counter, unnest(tenants, kinds) as c(tenant, kind)
union all select '', '', round - 5000 from tenantry_outbox.latest;
-- The rights that migrations have granted. A view outlasts a crash, and no publication has it. An
-- ID outlasts a new name, and a name outlasts a dump, after which a function has another ID.
execute format($sql$
  create view tenantry_outbox.grants as
  select reader, schema_name,
    case when 'tenantry_outbox.locate'::regproc::oid = %L then id::regclass
    else tenantry_outbox.locate(name) end as relation,
    column_name, column_number, routine
  from jsonb_to_recordset(%L) as g(reader name, schema_name name, id oid, name text,
    column_name name, column_number smallint, routine text)$sql$,
  to_regproc('tenantry_outbox.locate')::oid, rights);

grant select, delete on tenantry_outbox.outbox to "tenantry";
grant select, insert, delete on tenantry_outbox.counter to "tenantry";
grant select on tenantry_outbox.latest, tenantry_outbox.rounds to "tenantry";

-- A new partition needs its trigger's function. The others have only the rights of their caller.
grant execute on all functions in schema tenantry_outbox to public;
perform set_config('lock_timeout', own_timeout, true),
  set_config('client_min_messages', own_messages, true);
return;
exception when lock_not_available or deadlock_detected then
  busy := step || busy;
  if attempt % 10 = 1 then
    raise notice 'a table is busy, trying again for up to 30 s';
  end if;
  perform pg_sleep(0.4);
when others then -- a new error has none of the generated SQL
  get stacked diagnostics advice = pg_exception_hint;
  raise using errcode = sqlstate, message = concat(subject, sqlerrm), hint = concat_ws(' ',
    nullif(advice, ''), 'Nothing has changed.',
    case when sqlstate = '42501' then 'Run this as the owner of the tables.'
    when subject is not null then 'Correct the file, and print the migration again.' end);
end;
end loop;
raise 'a long transaction, a backup, or a vacuum holds a lock; run this again later'
  using detail = concat('Nothing has changed. The last step was: ', step);
end
$body0$;
