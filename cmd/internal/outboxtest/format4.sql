-- Tenantry: the outbox tenantry_outbox, format 4, for PostgreSQL 14 or later.
-- Run this as the owner of the tables. It is one statement, which works as a whole or changes
-- nothing. It can run twice, and replaces older formats. It locks the tables last, for a moment.
do $body0$
declare
  own_timeout text := current_setting('lock_timeout');
  own_messages text := current_setting('client_min_messages');
  patience int; -- milliseconds
  steps text[]; -- statements that lock tables
  step text;
  busy text[] := '{}'; -- the steps that have failed, the last one first
  deadline timestamptz;
  targets regclass[]; -- the tables that get a trigger
  awaited int[] := '{}'; -- the processes of autovacuum that have not given way
  neighbors oid[]; -- the schemas of other outboxes
  keeper regnamespace; -- the outbox that records the rights
  rights jsonb[]; -- those that migrations have granted
  surplus jsonb[]; -- those to take back
  entry jsonb; -- one right
  changes text[];
  subject text; -- the part of the file that an error concerns
  advice text;
  is_apply constant boolean := false; -- "tenantry postgres apply" leaves alone what is in order
  prunes constant boolean := current_setting('tenantry.prune', true) is not distinct from 'on';
  has_role constant boolean := exists (select from pg_catalog.pg_roles where rolname = 'tenantry');
  is_intact boolean; -- the outbox's own objects can stay
  readers regrole[]; -- the roles of all nodes
  wanted jsonb[]; -- the rights that the kinds need
  comparisons jsonb;
  stray record; -- a table whose trigger no kind needs
  leftovers text[]; -- what only earlier files need
begin
if current_setting('server_version_num')::int < 140000 then
  raise 'Tenantry needs PostgreSQL 14 or later, and this is %; upgrade the server',
    current_setting('server_version');
end if;
if not has_role then
  raise warning 'the role % does not exist, so it gets no privileges; before nodes use this database, '
    'create it with LOGIN and run "tenantry postgres apply", or name their role with --role', 'tenantry';
end if;
neighbors := array(
  select n.oid from pg_catalog.pg_namespace as n
  join pg_catalog.pg_proc on pronamespace = n.oid and proname = 'sources'
  where starts_with(nspname, 'tenantry_') and nspname <> 'tenantry_outbox');

-- Writers queue behind a waiting lock. So an attempt waits only for a moment, and then gives up all
-- of its locks. Later ones wait longer, for a table that always has a writer, but end before
-- PostgreSQL looks for a deadlock.
for attempt in 1..35 loop
begin
if attempt > 1 then
-- Autovacuum gives way only to a process that has waited for deadlock_timeout. This waits so long
-- for a lock that holds up neither writers nor nodes. It first locks the tables that are free, so
-- that autovacuum cannot move on to them.
declare
  target record;
begin
  perform pg_stat_clear_snapshot();
  for target in
    select id::regclass, pid, count(pid) over () as vacuums
    from (
      select unnest(targets)::oid
      union
      select tgrelid from pg_catalog.pg_trigger join pg_catalog.pg_proc as p on p.oid = tgfoid
      where pronamespace = to_regnamespace('tenantry_outbox')
      union
      select oid from pg_catalog.pg_class
      where relnamespace = to_regnamespace('tenantry_outbox') and relkind = 'r') as t(id)
    left join (
      select relation, pid from pg_catalog.pg_locks join pg_catalog.pg_stat_activity using (pid)
      where datname = current_database() and usesysid is null and pid <> all(awaited)) as v on relation = id
    order by pid nulls first
  loop
    exit when target.vacuums = 0;
    perform set_config('lock_timeout', case when target.pid is null then 1 else
      ceil(1000 * extract(epoch from current_setting('deadlock_timeout')::interval)) + 2000 end::text, true);
    begin
      if has_table_privilege(target.id, 'update, delete, truncate') then
        execute format('lock table only %s in share update exclusive mode', target.id);
      elsif target.pid is not null then
        -- The right TRIGGER does not allow LOCK. This waits for the same lock, and changes nothing.
        execute format('comment on table %s is null', target.id);
        raise insufficient_privilege;
      end if;
    exception
      when insufficient_privilege then null;
      when lock_not_available then awaited := array_remove(awaited || target.pid, null);
    end;
  end loop;
end;
end if;
patience := least(100 + 50 * greatest(0, attempt - 10), 750,
  ceil(750 * extract(epoch from current_setting('deadlock_timeout')::interval)));
perform set_config('lock_timeout', patience::text, true),
  set_config('client_min_messages', 'warning', true);
subject := null;
changes := '{}';
rights := '{}';
keeper := to_regnamespace('tenantry_outbox');
-- Adds the rights that the keeper has recorded in any format, under the present names of their objects.
if to_regclass(keeper || '.grants') is not null then
  execute format($sql$
    select $1 || array_agg(jsonb_strip_nulls(jsonb_build_object('reader', reader, 'schema_name', nspname,
      'routine', r.identity, 'name', (pg_identify_object(c.tableoid, c.oid, 0)).identity, 'column_name', attname)))
    from %s.grants as g
    left join pg_catalog.pg_namespace on nspname = schema_name
    left join pg_catalog.pg_class as c on c.oid = relation
    left join lateral (
      select attname from pg_catalog.pg_attribute
      where attrelid = c.oid and not attisdropped and (attname = column_name or attnum = column_number)
      order by attname = column_name desc limit 1) as a on true
    left join lateral (
      select identity from pg_catalog.pg_proc as p, pg_identify_object(p.tableoid, p.oid, 0)
      where proacl is not null and identity = to_jsonb(g) ->> 'routine') as r on true
    where num_nonnulls(nspname, r.identity, attname) > 0 or (c.oid is not null and column_name is null)$sql$,
    keeper) into rights using rights;
end if;
if keeper is null then
  create schema tenantry_outbox;
  keeper := to_regnamespace('tenantry_outbox');
end if;
leftovers := '{}';
readers := array(
  select oid from pg_catalog.pg_roles where rolname = 'tenantry' or oid in (
    select grantee from pg_catalog.pg_class, aclexplode(relacl)
    where oid = to_regclass('tenantry_outbox.outbox') -- an owner or a default privilege has more
    group by grantee having array_agg(privilege_type order by privilege_type) = '{DELETE,SELECT}')
  order by rolname);
rights := rights || array( -- format 1 has granted these without a record
  select jsonb_build_object('reader', pg_get_userbyid(r), 'schema_name', 'tenantry_outbox')
  from unnest(readers) as r);
comparisons := null;
if to_regproc('tenantry_outbox.comparisons') is not null then
  select jsonb_agg(c) into comparisons from tenantry_outbox.comparisons() as c;
elsif false then -- an older format, which does not say what its nodes need
  select jsonb_agg(s) into comparisons from (select distinct kind, relation from tenantry_outbox.sources()) as s;
end if;

-- The seal is a hash of this SQL's code, and of the objects that are really there.
is_intact := false;
if is_apply and to_regproc('tenantry_outbox.installation') is not null then
  is_intact := (tenantry_outbox.installation()).seal is not distinct from (select encode(sha256(convert_to('0acd24f0d7313880' || string_agg(part, '' order by part collate "C"), 'UTF8')), 'hex')
  from (
    select concat(proname, prosecdef, provolatile, proconfig, prosrc) from pg_catalog.pg_proc
    where pronamespace = keeper and proname <> 'installation'
    union all
    select concat(relname, relkind) from pg_catalog.pg_class where relnamespace = keeper) as p(part));
end if;

if not is_intact then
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

-- How the changed rows of each table name the items of each kind. If the tenant is a plain column,
-- tenant_at is its position in a row of the outbox. Such a row has the columns of all sources of its
-- table, and one source needs only its own.
create function tenantry_outbox.sources() returns table (
  id text, kind text, relation text, columns text[], tenants text, keys text, tenant text, key text,
  unowned boolean, times text[], null_is_all boolean, tenant_at int, own_columns text[])
language sql immutable as $$
select 'id', 'kind', 'relation', array['columns'], 'tenants', 'keys', 'tenant', 'key', false,
  array['times'], false, 0, array['own'] where false
union all select 'note4_8bd1d9e13788ca53', 'member', '"grants"', array['member']::text[], 'select "#value"::text from ((select org from members where id = changed.member)) as "#found"("#value") where true or ((select org from members where id = changed.member)) is null', 'select (changed.member)::text',
  '(select org from members where id = changed.member)', 'changed.member', false, array[]::text[], false, nullif(0, 0), array['member']::text[]
union all select 'note4_e4f79cb2d23576fa', 'member', '"members"', array['id', 'org']::text[], 'select (changed.org)::text', 'select (changed.id)::text',
  'changed.org', 'changed.id', false, array[]::text[], false, nullif(2, 0), array['id', 'org']::text[]
union all select 'note4_1ef4ef5de619ddd5', 'price', '"prices"', array['code']::text[], null, 'select (changed.code)::text',
  null, 'changed.code', false, array[]::text[], false, nullif(0, 0), array['code']::text[]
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
      'lacks', tenantry_outbox.lacks(root, s.own_columns)))
    from tenantry_outbox.sources() as s, tenantry_outbox.locate(s.relation) as root);
end $$;

-- Returns the statements that give a table the trigger of a source, unless it has that. The
-- trigger also fires in sessions that replicate or restore, unless the table is unowned.
create function tenantry_outbox.attach(root regclass, source text) returns text[]
language plpgsql stable as $$
declare
  name text := 'tenantry_outbox_log_' || right(source, 16); -- the same in all formats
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
-- The columns that a kind depends on, for each of its tables. Null stands for all columns, also for
-- later ones: each update counts. The argument says what the kind's SQL names. The migration and the
-- nodes ask this same function, which locks no table and needs no right. A trigger cannot read a
-- virtual column, so one of those makes each update count too.
create function tenantry_outbox.needs(kind jsonb)
returns table (relation text, columns text[], virtual_columns text[])
language sql stable set jit = off as $$
  with recursive entry as (
    select e.*, tenantry_outbox.locate(e.relation)::oid as id
    from jsonb_to_recordset(kind -> 'entries') as e(relation text, columns name[])),
  -- The query, and the expressions of the entries.
  part as (
    select * from jsonb_to_recordset(kind -> 'parts')
      as p(sql text, is_query boolean, tables jsonb, calls name[], fields name[], is_unclear boolean)),
  -- The objects that the parts read, directly or through views, each with some of its columns.
  used(class, id, numbers, is_whole, by_query) as (
    select 'pg_catalog.pg_class'::regclass::oid, id::oid,
      array(
        select attnum::int from pg_catalog.pg_attribute
        where attrelid = id and attname = any(t.names || t.columns)),
      is_whole or exists ( -- as in to_jsonb(m) or m.to_jsonb
        select from unnest(t.columns) as name
        where tenantry_outbox.lacks(id, array[name]) is not null and (name = alias
          or exists (select from pg_catalog.pg_proc where proname = name)
          or exists (select from pg_catalog.pg_type where typname = name and typtype = 'd'))),
      is_query
    from part,
      jsonb_to_recordset(tables)
        as t(relation text, alias name, names name[], columns name[], is_whole boolean),
      tenantry_outbox.locate(t.relation) as id
    union
    select refclassid, refobjid, array[refobjsubid],
      ev_action::text ~ ':varattno (0|-[0-9]) |TABLESAMPLECLAUSE', by_query
    from used
    join pg_catalog.pg_rewrite as r
      on class = 'pg_catalog.pg_class'::regclass and ev_class = id and ev_type = '1'
    join pg_catalog.pg_depend on classid = r.tableoid and objid = r.oid and refobjid <> ev_class),
  scanned as (
    select used.*, relkind, relrowsecurity
    from used join pg_catalog.pg_class as c on class = c.tableoid and c.oid = id and relkind <> 'c'),
  -- A name counts in each schema, because a node may have another search path.
  called(id) as (
    select p.oid from part join pg_catalog.pg_proc as p on proname = any(calls || fields)
    where proname = any(calls) or (pronargs > 0 and pronargs - pronargdefaults <= 1)
    union
    select m[1]::oid from scanned join pg_catalog.pg_rewrite on ev_class = id and ev_type = '1',
      regexp_matches(ev_action::text, '(?:funcid|fnoid) ([0-9]+)', 'g') as m
    union
    select p.oid from pg_catalog.pg_proc as p where prolang > 13 and p.oid in (
      select oprcode from pg_catalog.pg_operator as o, part where o.oid >= 16384 and strpos(sql, oprname) > 0
      union all
      select castfunc from pg_catalog.pg_cast as c join pg_catalog.pg_type as t on t.oid = casttarget
      where c.oid >= 16384 and (
        exists (select from part where strpos(lower(sql), lower(typname collate "default")) > 0)
        or castsource in (
          select atttypid from scanned join pg_catalog.pg_attribute on attrelid = id and attnum = any(numbers))))),
  doubt as (
    select from part where is_unclear
    union all -- a function may read anything, unless PostgreSQL or an extension vouches for it
    select from called join pg_catalog.pg_proc as p on p.oid = id
    where case when p.oid < 16384 then proname ~ '_to_xml|^ts_stat$|^ts_rewrite$'
      else provolatile <> 'i' or not exists (
        select from pg_catalog.pg_depend where classid = p.tableoid and objid = p.oid and deptype = 'e') end
    union all -- so may a policy
    select from scanned join pg_catalog.pg_policy on polrelid = id and polcmd in ('r', '*')
    where relrowsecurity and not starts_with(polqual::text, '{CONST')
    union all -- the application may touch any row to announce a change of a table without an entry
    select from scanned where relkind <> 'v' and not exists (select from entry where entry.id = scanned.id)
    union all -- the row of a child is its parent's too
    select from entry, tenantry_outbox.family(entry.id) as child
    where child <> entry.id and child in (select id from entry))
  select entry.relation,
    case when is_read and not is_whole and is_stored is not false and not exists (select from doubt)
    then coalesce(names, '{}') end,
    virtual_names
  from entry,
    lateral (
      select bool_or(by_query), bool_or(is_whole) from scanned where id = entry.id) as r(is_read, is_whole),
    lateral (
      select array_agg(attname::text order by attname), bool_and(attnum > 0 and attgenerated <> 'v'),
        array_agg(attname::text order by attname) filter (where attgenerated = 'v')
      from pg_catalog.pg_attribute
      where attrelid = entry.id and (attname = any(entry.columns)
        or attnum in (select unnest(numbers) from scanned where id = entry.id))
      ) as c(names, is_stored, virtual_names)
$$;

-- The SQL for the kinds that an update spares, each after a space. The comparison is by bytes,
-- because json has no equality, and that of citext or numeric is loose.
create function tenantry_outbox.sparing(source text) returns text language plpgsql stable as $$
begin
  return (
    select coalesce(string_agg(
      format($sql$case when record_image_eq(row(%s), row(%s)) then %L else '' end$sql$,
        olds, news, ' ' || kind), E'\n        || ' order by kind collate "C"), quote_literal(''))
    from tenantry_outbox.comparisons(), lateral (
      -- Always in quotes, because PL/pgSQL has keywords of its own.
      select string_agg('old.' || quoted, ', '), string_agg('new.' || quoted, ', ')
      from unnest(compared) as name, concat('"', replace(name, '"', '""'), '"') as quoted) as r(olds, news)
    where compared is not null
      and (kind, relation) in (select kind, relation from tenantry_outbox.sources() where id = source));
end $$;

-- Creates the function of a trigger. One with another body makes way, so that the migration replaces
-- the trigger, and thus waits for open writers. Otherwise:
--   1. A writer updates a column that the old body ignores.
--   2. The migration commits, and nodes read the column's old value.
--   3. The writer commits without a row in the outbox.
create function tenantry_outbox.install(source text, is_intact boolean, body text) returns void
language plpgsql as $$
begin
  if body <> (select prosrc from pg_catalog.pg_proc where oid = to_regproc('tenantry_outbox.' || source)) then
    execute format('alter function tenantry_outbox.%I() rename to %I', source, 'old_' || source);
  elsif is_intact then
    return;
  end if;
  execute format('create or replace function tenantry_outbox.%I() returns trigger language plpgsql '
    'security definer set search_path = pg_catalog, pg_temp set datestyle = iso as %L', source, body);
end $$;
-- A row of the outbox.
create type tenantry_outbox.note as (
  place tid, xid bigint, at timestamptz, source text, old_row text[], new_row text[]);

-- The transactions that have ended.
create function tenantry_outbox.ended() returns int8multirange language plpgsql stable as $$
declare
  snapshot pg_snapshot := pg_current_snapshot();
  begun int8multirange := int8multirange(int8range(1, pg_snapshot_xmax(snapshot)::text::bigint));
begin
  if pg_snapshot_xmin(snapshot) = pg_snapshot_xmax(snapshot) then
    return begun;
  end if;
  return begun - (
    select coalesce(range_agg(int8range(x::text::bigint, x::text::bigint + 1)), '{}')
    from pg_snapshot_xip(snapshot) as x);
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

-- Rounds and snapshots count only within the same epoch. It is null until a life has begun.
create function tenantry_outbox.epoch() returns text language plpgsql stable as $$
begin
  return (
    select concat_ws('/', life, extract(epoch from pg_postmaster_start_time()),
      (select oid from pg_catalog.pg_database where datname = current_database()))
    from tenantry_outbox.latest);
end $$;

-- The place of the outbox in its history. Each commit so far is relayed once no row waits with an ID
-- up to the highest. The format is the oldest one that a node must know.
create function tenantry_outbox.progress() returns json
language plpgsql stable set enable_seqscan = off set jit = off as $$
begin
  return (
    select json_strip_nulls(json_build_object(
      'format', 3, 'round', round, 'epoch', tenantry_outbox.epoch(),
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
-- The query for the items of changed rows. The input is SQL for a JSON array of rows. Tenants and
-- keys are queries, whose rows may be many. Beyond its bounds, it names whole kinds, or all tenants.
create function tenantry_outbox.naming(relation text, columns text[], tenants text, keys text,
  input text, null_is_all boolean default false) returns text
language plpgsql stable as $$
declare
  root regclass := tenantry_outbox.locate(relation);
  typed text := (
    select string_agg(format('("#row" ->> %s)::%s as %I',
      n - 1, format_type(atttypid, -1), name), ', ' order by n)
    from unnest(columns) with ordinality as c(name, n)
    join pg_catalog.pg_attribute on attrelid = root and attname = name::name);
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
    select distinct coalesce(tenant, '') as tenant, key collate "C" as key
    from "#names", "#all", unnest(coalesce(case when has_keys then keys end, '{null}')) as key
    where has_tenants and coalesce(tenant ~ %L and octet_length(tenant) <= 64, %L)
    union all select '', null from "#all" where not has_tenants$sql$,
    input, typed, coalesce(keys, 'select null::text'), coalesce(tenants, $sql$select ''::text$sql$),
    case when tenants is null then '' else '^[A-Za-z0-9._-]+$' end, null_is_all);
end $$;

-- The query for the changes that a query for items amounts to. $2 is the kind. A tenant has no keys
-- if they are more than $3, or if one matches $4.
--
-- The constant for the table ends a kept plan whenever the table is altered, and takes no lock. So no
-- plan outlasts a type whose name another one takes.
create function tenantry_outbox.summing(relation text, naming text) returns text language plpgsql stable as $$
begin
  return format($sql$
    select jsonb_agg(jsonb_build_object('tenant', tenant, 'kind', $2, 'keys', keys)) from (
      select %L::regclass, tenant, case when count(*) <= $3
        and bool_and((octet_length(key) <= 1024 and ($4 is null or key !~ $4)) is true)
        then array_agg(left(key, 1024)) end as keys
      from (%s) as items group by tenant) as tenants$sql$,
    (select relation from pg_catalog.pg_class
      where oid = tenantry_outbox.locate(relation) and has_schema_privilege(relnamespace, 'usage')),
    naming);
end $$;

-- Whether a row of the outbox concerns a kind. Its source is the ID of a trigger's function, followed
-- by the kinds whose columns an update has left alone.
create function tenantry_outbox.concerns(source text, id text, kind text) returns boolean
language sql immutable as $$
  select split_part(source, ' ', 1) = id and strpos(source || ' ', ' ' || kind || ' ') = 0
$$;

-- Returns the items of some rows. If it cannot name an item, it names more: the kind of a tenant,
-- the kind, or everything. So no row can stop the relay. Row security is an error, except for the
-- kinds in the setting tenantry.open_kinds, whose policies the node has checked.
create function tenantry_outbox.items(taken tenantry_outbox.note[], max_keys int,
  out changes jsonb, out problem text)
language plpgsql set enable_seqscan = off set jit = off set row_security = off
set plan_cache_mode = force_generic_plan as $$
declare
  -- The text of another encoding may have no form in UTF-8, and would fail the whole result.
  unsafe text := case when getdatabaseencoding() <> 'UTF8' then '[^ -~]' end;
  open_kinds text[] := string_to_array(concat(current_setting('tenantry.open_kinds', true)), ' ');
  s record;
  named jsonb;
  is_late boolean := false;
begin
  changes := '[]';
  if exists (
    select from unnest(taken) as o
    where o.source is null or split_part(o.source, ' ', 1) not in (select id from tenantry_outbox.sources()))
  then
    changes := '[{"tenant": "", "kind": ""}]';
  end if;
  for s in
    select * from tenantry_outbox.sources(), lateral (
      select jsonb_agg(distinct r collate "C") filter (where r is not null) as changed,
        bool_or(o.old_row is null and o.new_row is null) as is_unread
      from unnest(taken) as o, lateral (values (o.old_row), (o.new_row)) as sides(r)
      where tenantry_outbox.concerns(o.source, id, kind) having count(*) > 0) as noted
  loop
    named := jsonb_build_array(jsonb_build_object('tenant', '', 'kind', s.kind));
    begin
      if is_late then
        raise 'an expression is too slow; give its look-up an index';
      end if;
      if s.is_unread then
        raise 'the trigger cannot read its columns; run "tenantry postgres apply"';
      end if;
      perform set_config('row_security', (s.kind = any(open_kinds))::text, true);
      named := tenantry_outbox.run(s.changed, s.kind, max_keys, unsafe, tenantry_outbox.summing(s.relation,
        tenantry_outbox.naming(s.relation, s.columns, s.tenants, s.keys, '$1', s.null_is_all)));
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
-- The progress, and a version that changes with the outbox's own objects. It also changes if the
-- triggers lose their rights, or a prepared transaction from before a crash ends.
create function tenantry_outbox.status() returns json
language plpgsql set enable_seqscan = off set jit = off set plan_cache_mode = force_generic_plan as $$
declare
  schema regnamespace := 'tenantry_outbox';
  outbox regclass := 'tenantry_outbox.outbox';
  snapshot pg_snapshot := pg_current_snapshot(); -- before the progress
  progress jsonb;
  backlog bigint := 0;
  is_check boolean := current_setting('transaction_read_only');
begin
  if not is_check then
    perform tenantry_outbox.tidy();
  end if;
  progress := tenantry_outbox.progress();
  if progress -> 'lowest' is not null then
    backlog := (select count(*) from tenantry_outbox.waiting(1000, 1000));
  end if;
  return coalesce(progress, case when is_check then jsonb '{"format": 3}' end) || (
    select jsonb_build_object(
      'installed', 4, 'snapshot', snapshot,
      'backlog', case when backlog < 1000 then backlog else greatest(backlog, tenantry_outbox.size()) end,
      'mute', bool_or(is_mute),
      'version', concat_ws('/',
        sum(hashtextextended(concat(objid, '/', writer, is_mute), 0)),
        (select xmin from pg_catalog.pg_namespace where oid = schema),
        (select count(*) from tenantry_outbox.latest, pg_catalog.pg_prepared_xacts as x
          where x.transaction = any(latest.prepared))))
    from pg_catalog.pg_depend left join lateral (
      select xmin, false from pg_catalog.pg_class
      where classid = 'pg_catalog.pg_class'::regclass and oid = objid
      union all
      select xmin, prosecdef and not (has_schema_privilege(proowner, schema, 'usage')
        and has_table_privilege(proowner, outbox, 'insert')
        and has_table_privilege(proowner, outbox, 'select'))
      from pg_catalog.pg_proc where classid = 'pg_catalog.pg_proc'::regclass and oid = objid
      offset 0) as objects(writer, is_mute) on true
    where refclassid = 'pg_catalog.pg_namespace'::regclass and refobjid = schema);
end $$;

-- Has a row for each footprint with a new version. A function keeps its plan, also behind a pooler.
create function tenantry_outbox.outdated(known json) returns setof int language plpgsql stable
set enable_seqscan = off set enable_bitmapscan = on set jit = off
set plan_cache_mode = force_generic_plan as $$
begin
  return query select 1 from json_to_recordset(known) as k(ids oid[], names name[], version numeric)
  where version <> (select coalesce(sum(hashtextextended(state, 0)), 0) from (
 select array(select oid from pg_namespace where nspname = any(current_schemas(false) || names))
 offset 0) as path(schemas), lateral (
 select concat(oid, '/', xmin) from pg_class
  where oid = any(ids) or relname = any(names) and relnamespace = any(schemas)
 union all select concat(oid, '/', xmin) from pg_proc
  where oid = any(ids) or proname = any(names) and pronamespace = any(schemas)
 union all select concat(oid, '/', xmin) from pg_type
  where oid = any(ids) or typname = any(names) and typnamespace = any(schemas)
 union all select concat(attrelid, '/', attnum, '/', xmin) from pg_attribute where attnum > 0
  and attrelid = any(array(select oid from pg_class where oid = any(ids) and not relispartition))
 union all select concat(inhrelid, '/', xmin) from pg_inherits where inhparent = any(ids)
 union all select concat(oid, '/', xmin) from pg_rewrite where ev_class = any(ids)
 union all select concat(oid, '/', xmin) from pg_enum where enumtypid = any(ids)
 union all select concat(oid, '/', xmin) from pg_cast where castsource = any(ids)
 union all select concat(oid, '/', xmin) from pg_operator where oid = any(ids)
 union all select concat(oid, '/', xmin) from pg_trigger where tgrelid = any(ids)
  and tgconstraint = 0
 union all select concat(oid, '/', xmin) from pg_policy where polrelid = any(ids)
 union all select concat(oid, rolsuper, rolbypassrls, role, pg_has_role(oid, role, 'usage'))
  from pg_roles, (
   select unnest(relowner || array(select unnest(polroles) from pg_policy where polrelid = c.oid))
   from pg_class as c where oid = any(ids) and relrowsecurity) as roles(role)
  where oid = any(ids) and role <> 0) as states(state))
;
end $$;

-- All that a proof asks, without what cannot have changed since the caller's last survey.
--
-- The same moment means that no transaction has ended, so the last status holds. A moment lasts up
-- to 10 s, because the status also tidies. The same catalog means that no footprint has changed.
create function tenantry_outbox.survey(known json, last_moment text, last_catalog text) returns json
language plpgsql set enable_seqscan = off set enable_bitmapscan = on set jit = off
set plan_cache_mode = force_generic_plan as $$
declare
  clock bigint := extract(epoch from clock_timestamp()) * 1000000; -- before any snapshot
  caller text := concat(known, current_user, current_schemas(false));
  moment text := hashtextextended(
    tenantry_outbox.epoch() || concat(pg_current_snapshot(), caller, clock / 10000000), 0);
  calm text := tenantry_outbox.calm(current_setting('timezone'));
  status json;
  catalog text;
  is_outdated boolean;
begin
  if moment = last_moment then
    return json_build_object('clock', clock, 'calm', calm);
  end if;
  status := tenantry_outbox.status();
  select hashtextextended(concat(caller, (select coalesce(sum(hashtextextended(state, 0)), 0) from (
 select array(select oid from pg_namespace where nspname = any(current_schemas(false) || names))
 offset 0) as path(schemas), lateral (
 select concat(oid, '/', xmin) from pg_class
  where oid = any(ids) or relname = any(names) and relnamespace = any(schemas)
 union all select concat(oid, '/', xmin) from pg_proc
  where oid = any(ids) or proname = any(names) and pronamespace = any(schemas)
 union all select concat(oid, '/', xmin) from pg_type
  where oid = any(ids) or typname = any(names) and typnamespace = any(schemas)
 union all select concat(attrelid, '/', attnum, '/', xmin) from pg_attribute where attnum > 0
  and attrelid = any(array(select oid from pg_class where oid = any(ids) and not relispartition))
 union all select concat(inhrelid, '/', xmin) from pg_inherits where inhparent = any(ids)
 union all select concat(oid, '/', xmin) from pg_rewrite where ev_class = any(ids)
 union all select concat(oid, '/', xmin) from pg_enum where enumtypid = any(ids)
 union all select concat(oid, '/', xmin) from pg_cast where castsource = any(ids)
 union all select concat(oid, '/', xmin) from pg_operator where oid = any(ids)
 union all select concat(oid, '/', xmin) from pg_trigger where tgrelid = any(ids)
  and tgconstraint = 0
 union all select concat(oid, '/', xmin) from pg_policy where polrelid = any(ids)
 union all select concat(oid, rolsuper, rolbypassrls, role, pg_has_role(oid, role, 'usage'))
  from pg_roles, (
   select unnest(relowner || array(select unnest(polroles) from pg_policy where polrelid = c.oid))
   from pg_class as c where oid = any(ids) and relrowsecurity) as roles(role)
  where oid = any(ids) and role <> 0) as states(state))
, array(
    select (oid, xmin) from pg_catalog.pg_namespace where nspname = any(names) order by oid)), 0)
  into catalog from (
    select array(select unnest(ids) from json_to_recordset(known) as k(ids oid[])),
      array(select unnest(names) from json_to_recordset(known) as k(names name[]))
    offset 0) as all_kinds(ids, names);
  if catalog is distinct from last_catalog then
    is_outdated := exists (select from tenantry_outbox.outdated(known));
  end if;
  return json_build_object('clock', clock, 'calm', calm, 'moment', moment, 'status', status,
    'catalog', catalog, 'outdated', is_outdated);
end $$;
-- Serves nodes of 0.5.0, which have no cursor. It returns the kinds of some tenants that may have
-- changed since a round. Tenants are in lower case, and the empty name stands for all.
create function tenantry_outbox.peek(epoch text, handled bigint, tenants text[], kinds text[])
returns table (tenant text, kind text) language plpgsql stable
set enable_seqscan = off set jit = off set row_security = off
set plan_cache_mode = force_generic_plan set lock_timeout = 100 as $$
declare
  max_rows constant int := 500;
  last_round bigint;
  notes tenantry_outbox.note[];
begin
  select round, array(select tenantry_outbox.waiting(max_rows, max_rows)) into last_round, notes
  from tenantry_outbox.latest where starts_with(epoch, life::text) and round >= handled;
  if not found or cardinality(notes) = max_rows then
    return query select '', '';
    return;
  end if;
  tenants := tenants || text '';
  if last_round > handled then
    return query select r.tenant, r.kind from tenantry_outbox.rounds as r
      where round > handled and r.kind = any(kinds || text '')
        and lower(r.tenant collate "C") = any(peek.tenants);
  end if;
  if cardinality(notes) > 0 then -- only a round looks up a tenant
    return query select name, s.kind
      from tenantry_outbox.sources() as s
      join unnest(notes) as o on tenantry_outbox.concerns(o.source, s.id, s.kind),
      lateral (values (coalesce(old_row, new_row)), (coalesce(new_row, old_row))) as sides(side),
      coalesce(rtrim(side[s.tenant_at]), '') as name
      where s.kind = any(kinds) and lower(name collate "C") = any(peek.tenants);
  end if;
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
  perform tenantry_outbox.keep_keys(this_round, items.changes::text);
  perform tenantry_outbox.keep_times(taken, this_round) from tenantry_outbox.times() limit 1;
  return tenantry_outbox.progress()::jsonb || jsonb_build_object(
    'taken', cardinality(taken), 'changes', items.changes, 'problem', items.problem);
end $$;
-- Keeps the changes of a round for nodes that miss it. All rounds share 16 MiB. Each counts as 4 KiB
-- or more, so none outlasts its row in the counter.
create function tenantry_outbox.keep_keys(this_round bigint, changes text) returns void
language plpgsql as $$
declare
  room constant int := 16 * 1024 * 1024;
  size int := greatest(octet_length(changes), 4096);
  reached bigint;
begin
  if size > room / 16 then
    return;
  end if;
  insert into tenantry_outbox.kept (round, total, changes)
  select this_round, coalesce(max(total), 0) + size, keep_keys.changes from tenantry_outbox.kept
  returning total into reached;
  -- The lower end spares the dead rows that a long snapshot keeps.
  delete from tenantry_outbox.kept where total > reached - size - room and total <= reached - room;
end $$;

-- The changes of the rounds after one, up to another. Of a round whose keys are gone, only tenants
-- and kinds are left. A forgotten round has changed everything.
create function tenantry_outbox.replay(applied bigint, up_to bigint)
returns table (tenant text, kind text, changes text) language plpgsql stable
set enable_seqscan = off set jit = off set plan_cache_mode = force_generic_plan as $$
declare
  with_keys bigint[] := '{}';
  this_round bigint;
begin
  for this_round, changes in -- keys from a restore or an earlier life have another writer
    select k.round, k.changes from tenantry_outbox.kept as k
    where k.round > applied and k.round <= up_to and (
      select bool_or(c.xmin = k.xmin) from tenantry_outbox.counter as c
      where c.round = k.round and c.xmin::text::bigint = c.xid % 4294967296)
    order by k.round
  loop
    with_keys := with_keys || this_round;
    return next;
  end loop;
  if cardinality(with_keys) < up_to - applied then
    return query select distinct r.tenant, r.kind, null from tenantry_outbox.rounds as r
      where r.round > applied and (r.round <= up_to or r.kind = '')
        and r.round not in (select unnest(with_keys));
  end if;
end $$;

-- The last round, and whether rows wait for the next. In the snapshot of a poll that found nothing to
-- do, it returns no row. If a crash repeats that snapshot, the next proof relays the rows.
create function tenantry_outbox.poll(idle text)
returns table (last_round bigint, has_rows boolean, snapshot text)
language plpgsql stable set enable_seqscan = off set jit = off set lock_timeout = 100 as $$
begin
  snapshot := pg_current_snapshot();
  if snapshot is distinct from idle then
    return query select round, exists (select from tenantry_outbox.waiting()), snapshot
      from tenantry_outbox.latest;
  end if;
end $$;
-- The times of the sources. Each has a period, or the name of a column with the intervals that the
-- query adds to it and to the clock.
create function tenantry_outbox.times() returns table (id text, kind text, name text,
  column_steps interval[], clock_steps interval[], period text, needs_zone boolean)
language sql immutable as $$
select 'id', 'kind', 'name', null::interval[], '{}'::interval[], 'period', false where false
$$;

-- These functions set their zone, because AT TIME ZONE takes a name such as CET as a fixed offset.

-- The spans of a column's values that the clock may pass between two times, if a query adds steps to
-- both sides. It computes nothing from the column, so an index serves, and no value overflows.
--
-- A day has 23 or 25 hours when the zone changes its offset, and a local time may then be missing or
-- occur twice. So a step has no inverse. But its length is the same for half an hour or more, and
-- samples find each length that it has nearby. Mostly there is only one.
create function tenantry_outbox.spans(column_steps interval[], clock_steps interval[],
  since timestamptz, until timestamptz, zone text) returns table (low timestamptz, high timestamptz)
language plpgsql set timezone = 'UTC' as $$
declare
  step interval;
  spans tstzrange[];
begin
  if since >= until then
    return;
  end if;
  perform set_config('timezone', zone, true);
  -- Where the length changes, the shifted clock jumps, and passes all values between at once.
  foreach step in array clock_steps loop
    select since + min(length), until + max(length) into since, until
    from tenantry_outbox.lengths(step, since, until) as length;
  end loop;
  spans := array[tstzrange(since, until)];
  for i in reverse cardinality(column_steps)..1 loop
    step := column_steps[i];
    spans := array(
      select distinct tstzrange(lower(s) - length, upper(s) - length)
      from unnest(spans) as s, tenantry_outbox.lengths(step,
        lower(s) - step - interval '3 h', upper(s) - step + interval '3 h') as length);
  end loop;
  return query select lower(s), upper(s) from unnest(spans) as s;
end $$;

-- The times that a step takes, in seconds, from samples of a span.
create function tenantry_outbox.lengths(step interval, since timestamptz, until timestamptz)
returns setof interval language sql stable as $$
  select extract(epoch from at + step - at) * interval '1 s'
  from (select generate_series(since, until, interval '15 min') union all select until) as samples(at)
$$;

-- Whether a period begins between two times. If midnight occurs twice, the date changes at the first,
-- and the clock passes that date at the second.
create function tenantry_outbox.begins(period text, since timestamptz, until timestamptz, zone text)
returns boolean language plpgsql strict set timezone = 'UTC' as $$
begin
  perform set_config('timezone', zone, true);
  return date_trunc(period, since) <> date_trunc(period, until)
    or date_trunc(period, until) between since and until;
end $$;

-- The zones that the caller's role and database give to new sessions.
create function tenantry_outbox.default_zones() returns text language plpgsql stable as $$
begin
  return (
    select string_agg(concat_ws(' ', setrole, setdatabase, setting), ' ' order by setrole, setdatabase)
    from pg_catalog.pg_db_role_setting, unnest(setconfig) as setting
    where setting ilike 'timezone=%' and setrole in (0, to_regrole(quote_ident(session_user))::oid)
      and setdatabase in (0, (select oid from pg_catalog.pg_database where datname = current_database())));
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

-- The first time in a span, for a source and a column. It is the start of the span if the query of
-- passing may fail. Most looks need nothing else, and this function keeps its plans.
execute format($sql$
  create function tenantry_outbox.next_time(text, timestamptz, timestamptz, text) returns timestamptz
  language plpgsql set plan_cache_mode = force_generic_plan as %L$sql$,
  concat('begin', (
    select string_agg(distinct format($sql$
      if $1 = %1$L and $4 = %3$L then
        if pg_typeof(coalesce((select t.%3$I from %2$s as t where false), null))
          in ('timestamptz'::regtype, 'timestamp'::regtype)
        then
          return (select t.%3$I::timestamptz from %2$s as t
            where t.%3$I >= $2 and t.%3$I < $3 order by t.%3$I limit 1);
        end if;
      end if;$sql$, id, relation, name) collate "C", '')
    from tenantry_outbox.sources() join tenantry_outbox.times() using (id) where name is not null),
    ' return $2; exception when syntax_error_or_access_rule_violation then return $2; end'));

-- The values of a column that pass between two looks. A value passes after the delay. After a jump,
-- no single delay tells when, so it is null.
create type tenantry_outbox.span as (name text, low timestamptz, high timestamptz, delay interval);

-- The spans of a source between two times, in any of some zones.
create function tenantry_outbox.spans_of(source text, since timestamptz, until timestamptz, zones text[])
returns tenantry_outbox.span[] language plpgsql as $$
begin
  return array(
    select (name, low, high, case when since - low = until - high then since - low end)::tenantry_outbox.span
    from (
      select name, since as low, until as high from tenantry_outbox.times()
      where id = source and name is not null and column_steps || clock_steps = '{}'
      union
      select name, low, high from tenantry_outbox.times(), unnest(zones) as z,
        tenantry_outbox.spans(column_steps, clock_steps, since, until, z)
      where id = source and column_steps || clock_steps <> '{}') as found);
end $$;

-- The values of a column that no row had at a look, which began after a round. If ends_at_row is
-- set, a row had the value high.
create type tenantry_outbox.lull as (source text, kinds text[], name text, round bigint,
  low timestamptz, high timestamptz, ends_at_row boolean);

-- Keeps the new times of a round. They stay text, so that no value can fail the round.
create function tenantry_outbox.keep_times(taken tenantry_outbox.note[], this_round bigint)
returns void language plpgsql as $$
declare
  previous bigint := (select max(round) from tenantry_outbox.written);
begin
  insert into tenantry_outbox.written (round, source, name, times)
  select this_round, id, name, case when not bool_or(is_unread) then array_agg(distinct value) end
  from tenantry_outbox.sources() join tenantry_outbox.times() using (id, kind), unnest(taken) as o,
    lateral (select new_row[array_position(columns, name)], coalesce(old_row, new_row) is null)
      as noted(value, is_unread)
  where name is not null and (value is not null or is_unread)
    and tenantry_outbox.concerns(o.source, id, kind) is not false
  group by id, name;
  if found then -- the lower end spares the dead rows that a long snapshot keeps
    delete from tenantry_outbox.written where round > previous - 5000 and round <= this_round - 5000;
  end if;
end $$;

-- Whether a row passes in a span, or null if that is unknown. It reads no table of the application,
-- but the lulls of a source, and the times that later rounds have written.
--
-- A round revokes all earlier reads of its rows. So a time does not count if it has passed before its
-- round, or if its row still waits for one.
create function tenantry_outbox.is_due(span tenantry_outbox.span, lulls tenantry_outbox.lull[])
returns boolean language plpgsql stable as $$
declare
  lull tenantry_outbox.lull;
  is_written boolean;
  is_unread boolean;
begin
  select * into lull from unnest(lulls) as l
  where l.name = span.name and span.low between l.low and l.high
    and l.round > (select round - 5000 from tenantry_outbox.latest)
  order by l.high desc;
  if not found then
    return null;
  end if;
  if span.high > lull.high then
    return nullif(lull.ends_at_row, false);
  end if;
  select bool_or(times is null), bool_or(exists (
    select from unnest(times::timestamptz[]) as value
    where value >= greatest(span.low, w.at - span.delay) and value < span.high))
  into is_unread, is_written from tenantry_outbox.written as w
  where w.round > lull.round and w.source = lull.source and w.name = lull.name;
  return case when is_written then true when is_unread then null else false end;
exception when data_exception then -- the column has another type
  return null;
end $$;

-- A name for the present calm, which ends with another zone, or with a round that writes a time.
-- While rounds often do, there is none.
create function tenantry_outbox.calm(session_zone text) returns text language plpgsql as $$
declare
  has_zones boolean := (select bool_or(needs_zone) from tenantry_outbox.times());
  last record;
begin
  if has_zones is null then -- without times, nodes have no right to the table
    return null;
  end if;
  select round, at into last from tenantry_outbox.written order by round desc limit 1;
  if last.at > clock_timestamp() - interval '3 s' then
    return null;
  end if;
  return concat_ws(' ', last.round, session_zone, case when has_zones then tenantry_outbox.default_zones() end);
end $$;

-- Puts the rows into the outbox whose time has passed since the caller's last look, unless another
-- node has done so. Without such rows, it writes nothing. It returns the time of this look, and the
-- kinds that the caller must doubt, because their table has too many such rows or cannot be read, or
-- because a new period has begun. A kind is read in the caller's zone or in UTC, so both count.
-- A doubted kind is also unsure, unless one of its times is known to have passed.
--
-- It returns lulls too, which the caller hands back in the setting tenantry.lulls. They stand in for
-- a locked table. If no time passes in the next 10 s, it names the calm, in which no look is needed.
--
-- The clock is read before the tables. So a row that a look cannot see commits after its time, and
-- its trigger reports it. Row security is as in the function items.
create function tenantry_outbox.look(last_look timestamptz, max_rows int,
  session_zone text default current_setting('timezone')) returns json
language plpgsql set timezone = 'UTC' set datestyle = iso set lock_timeout = 50
set enable_seqscan = off set jit = off set row_security = off
set plan_cache_mode = force_generic_plan as $$
declare
  this_look timestamptz := clock_timestamp();
  open_kinds text[] := string_to_array(concat(current_setting('tenantry.open_kinds', true)), ' ');
  -- PostgreSQL refuses its own name for an offset with seconds.
  zone text := regexp_replace(session_zone, '^<([+-][0-9]+:..:..)>[-+:0-9]+$', E'interval ''\\1''');
  zones text[] := array(select zone union select 'UTC');
  s record;
  spans tenantry_outbox.span[];
  span tenantry_outbox.span;
  last_round bigint := (select round from tenantry_outbox.latest); -- before the tables
  calm text := tenantry_outbox.calm(session_zone); -- before the tables
  calm_until timestamptz := this_look + interval '10 s';
  horizon timestamptz;
  next_time timestamptz;
  lulls tenantry_outbox.lull[];
  all_lulls tenantry_outbox.lull[];
  of_span jsonb;
  of_source jsonb;
  of_all jsonb := '[]';
  outcome text;
  is_due boolean;
  passed text[];
  unsure text[];
  problem text;
  is_late boolean := false;
begin
  -- After the clock has stepped back, these times will pass again.
  delete from tenantry_outbox.looks where until > (select clock_timestamp());
  for s in
    select id, relation, columns, array_agg(distinct kind) as kinds
    from tenantry_outbox.sources() join tenantry_outbox.times() using (id, kind)
    where last_look is not null and name is not null group by id, relation, columns
  loop
    spans := tenantry_outbox.spans_of(s.id, last_look, this_look, zones);
    of_source := '[]';
    lulls := '{}';
    begin
      if is_late then -- a statement times out only once
        raise lock_not_available;
      end if;
      perform set_config('row_security', (s.kinds && open_kinds)::text, true);
      foreach span in array spans loop
        horizon := span.high + interval '1 h';
        next_time := tenantry_outbox.next_time(s.id, span.low, horizon, span.name);
        if next_time < span.high then
          execute format($sql$
            select coalesce(jsonb_agg(r), '[]')
            from (select $3 as source, at + $5 as at, new_row from (%s) as r limit $4) as r$sql$,
            tenantry_outbox.passing(s.relation, s.columns, array[span.name], '$1', '$2'))
          into of_span using span.low, span.high, s.id, max_rows + 1 - jsonb_array_length(of_source),
            span.delay; -- without one, no node leaves the row out
          of_source := of_source || of_span;
          next_time := tenantry_outbox.next_time(s.id, span.high, horizon, span.name);
        end if;
        lulls := lulls || (s.id, s.kinds, span.name, last_round,
          span.high, coalesce(next_time, horizon), next_time is not null)::tenantry_outbox.lull;
      end loop;
      -- A locked table of a look-up would hold up the round of these rows, and so all kinds.
      if of_source <> '[]' then
        perform set_config('row_security', 'on', true); -- no row is read
        execute (
          select string_agg(tenantry_outbox.naming(relation, columns, tenants, keys, 'null'), ';')
          from tenantry_outbox.sources() where id = s.id);
      end if;
      raise sqlstate 'TN000'; -- gives up the locks on the tables of the application
    exception
      when sqlstate 'TN000' then outcome := 'read';
      when lock_not_available then
        outcome := 'locked';
        set local lock_timeout = 1; -- a migration may hold many tables, and all kinds wait
      when query_canceled or others then
        outcome := 'failed';
        is_late := sqlstate = '57014';
        problem := format('table %s: %s', s.relation, left(sqlerrm, 1000));
    end;

    if outcome <> 'read' then
      lulls := array(
        select l from json_populate_recordset(null::tenantry_outbox.lull,
          nullif(current_setting('tenantry.lulls', true), '')::json) as l
        where l.source = s.id);
      is_due := of_source <> '[]'
        or true = any(select tenantry_outbox.is_due(one, lulls) from unnest(spans) as one);
      if is_due then
        passed := passed || s.kinds;
      elsif is_due is null or outcome = 'failed' then
        unsure := unsure || s.kinds;
      end if;
    elsif jsonb_array_length(of_source) > max_rows then
      passed := passed || s.kinds;
    else
      of_all := of_all || of_source;
    end if;
    all_lulls := all_lulls || lulls;
    continue when calm is null;
    if outcome <> 'read' or exists (
      select from unnest(tenantry_outbox.spans_of(s.id, this_look, calm_until, zones)) as coming
      where not exists (
        select from unnest(lulls) as l
        where l.name = coming.name and l.low <= coming.low and coming.high <= l.high))
    then
      calm := null;
    end if;
  end loop;
  set local lock_timeout = 50;

  if of_all <> '[]' then
    perform tenantry_outbox.take_turn();
    with noted as (
      insert into tenantry_outbox.outbox (source, new_row)
      select source, new_row from jsonb_to_recordset(of_all) as r(source text, at timestamptz, new_row text[])
      where not exists (
        select from tenantry_outbox.looks as l
        where l.until > last_look and l.source = r.source || zone
          and r.at >= l.since and r.at < l.until)
      returning source),
    -- The lower end spares the dead rows that a long snapshot keeps.
    forgotten as (
      delete from tenantry_outbox.looks where until < this_look - interval '10 s'
        and until >= (select max(until) - interval '1 min' from tenantry_outbox.looks))
    insert into tenantry_outbox.looks select distinct source || zone, last_look, this_look from noted;
  end if;

  passed := passed || array(
    select kind from tenantry_outbox.times(), unnest(zones) as z
    where period is not null and tenantry_outbox.begins(period, last_look, this_look, z));
  if last_look is null or exists (
    select from tenantry_outbox.times(), unnest(zones) as z
    where period is not null and tenantry_outbox.begins(period, this_look, calm_until, z))
  then
    calm := null;
  end if;
  return json_strip_nulls(json_build_object(
    'calm', calm, 'calm_until', calm_until,
    'at', this_look, 'doubted', nullif(passed || unsure, '{}'), 'problem', problem, 'lulls', all_lulls,
    'unsure', nullif(array(select unnest(unsure) except select unnest(passed)), '{}'),
    'zone', case when exists (select from tenantry_outbox.times() where needs_zone) then
      json_build_object('name', zone, 'defaults', tenantry_outbox.default_zones()) end));
end $$;
-- Whether a role has a right: to use a schema, to run a function, or to read a column or a table.
create function tenantry_outbox.has_right(reader name, entry jsonb) returns boolean language sql as $$
  select case
    when entry -> 'schema_name' is not null then has_schema_privilege(reader, id, 'usage')
    when entry -> 'routine' is not null then has_function_privilege(reader, id, 'execute')
    when entry -> 'column_name' is not null then has_column_privilege(reader, id, entry ->> 'column_name', 'select')
    else has_table_privilege(reader, id, 'select') end
  from cast(entry ->> 'id' as oid) as id
$$;

-- The rights that a role needs for a query: only for its columns, unless it takes whole rows.
create function tenantry_outbox.rights_for(reader name, query text, whole_rows boolean) returns jsonb[]
language plpgsql as $$
declare
  needs jsonb;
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
  return array(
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
    select jsonb_strip_nulls(jsonb_build_object('reader', reader, 'id', id) || case class
      when 'pg_catalog.pg_namespace'::regclass then jsonb_build_object('schema_name', (parse_ident(identity))[1])
      when 'pg_catalog.pg_proc'::regclass then jsonb_build_object('routine', identity)
      else jsonb_build_object('name', identity, 'column_name', attname) end)
    from needed cross join pg_identify_object(class, id, 0)
    left join pg_catalog.pg_attribute on attrelid = id and attnum = column_number);
end $$;
changes := changes || text 'installed the outbox tenantry_outbox, format 4';
end if;

-- The rights for the queries and expressions of the kinds.
wanted := array[jsonb_build_object('reader', 'tenantry', 'schema_name', 'tenantry_outbox', 'id', keeper::oid)];
subject := 'kinds.yaml:7: kind member: the query fails: ';
wanted := wanted || tenantry_outbox.rights_for('tenantry', 'select org as tenant, id as key, status,
  array(select role from grants where member = m.id) as roles from members m', false);
subject := 'kinds.yaml:12: kind member, table "grants": ';
perform tenantry_outbox.verify('"grants"', array['member']::text[], 'note4_8bd1d9e13788ca53');
subject := 'kinds.yaml:11: kind member, table "members": ';
perform tenantry_outbox.verify('"members"', array['id', 'org']::text[], 'note4_e4f79cb2d23576fa');
subject := 'kinds.yaml:19: kind price, table "prices": ';
perform tenantry_outbox.verify('"prices"', array['code']::text[], 'note4_1ef4ef5de619ddd5');
subject := 'kinds.yaml:12: kind member, table "grants": ';
wanted := wanted || tenantry_outbox.rights_for('tenantry',
  tenantry_outbox.naming('"grants"', array['member']::text[], 'select "#value"::text from ((select org from members where id = changed.member)) as "#found"("#value") where true or ((select org from members where id = changed.member)) is null', 'select (changed.member)::text', 'null'), false);
subject := 'kinds.yaml:11: kind member, table "members": ';
wanted := wanted || tenantry_outbox.rights_for('tenantry',
  tenantry_outbox.naming('"members"', array['id', 'org']::text[], 'select (changed.org)::text', 'select (changed.id)::text', 'null'), false);
subject := 'kinds.yaml:19: kind price, table "prices": ';
wanted := wanted || tenantry_outbox.rights_for('tenantry',
  tenantry_outbox.naming('"prices"', array['code']::text[], null, 'select (changed.code)::text', 'null'), false);
subject := null;

-- The role gets the rights that it lacks. A missing role counts as a new one, so that the record is
-- the same on each server.
wanted := array(
  select w from unnest(wanted) as w
  where w -> 'column_name' is null or w - 'column_name' <> all(wanted)
  group by w order by (w - 'id')::text collate "C");
surplus := array(
  select r from unnest(rights) as r
  where r ->> 'reader' = 'tenantry' and r not in (select w - 'id' from unnest(wanted) as w)
  group by r order by r::text collate "C");
if prunes then
-- Takes back the surplus. A role that serves another outbox keeps it, because that outbox has no
-- record of the rights that it found in place.
declare
  reader oid;
  neighbor regnamespace;
  warned oid[] := '{}';
  columns text;
begin
  foreach entry in array surplus loop
    reader := (select oid from pg_catalog.pg_roles where rolname = entry ->> 'reader');
    neighbor := (
      select min(relnamespace) from pg_catalog.pg_class, aclexplode(relacl)
      where relname = 'outbox' and relnamespace = any(neighbors)
        and grantee not in (0, relowner) and pg_has_role(grantee, reader, 'usage'));
    if neighbor is not null and entry ->> 'schema_name' is distinct from 'tenantry_outbox' then
      if reader <> all(warned) then
        raise warning 'the role % keeps its privileges, because it also serves the outbox %', reader::regrole, neighbor;
      end if;
      warned := warned || reader;
      continue;
    end if;
    rights := array_remove(rights, entry);
    continue when reader is null;
    step := format('%s from %s', coalesce('usage on schema ' || quote_ident(entry ->> 'schema_name'),
  'execute on routine ' || (entry ->> 'routine'),
  concat('select ', '(' || quote_ident(entry ->> 'column_name') || ') ', 'on ', entry ->> 'name')), reader::regrole);
    begin
      -- The right for a table takes those for its columns with it.
      select string_agg(quote_ident(attname), ', ') into columns
      from pg_catalog.pg_attribute, aclexplode(attacl)
      where attrelid = to_regclass(entry ->> 'name') and entry -> 'column_name' is null
        and not attisdropped and grantee = reader and privilege_type = 'SELECT';
      execute 'revoke ' || step;
      if columns is not null then
        execute format('grant select (%s) on %s to %s', columns, entry ->> 'name', reader::regrole);
      end if;
      changes := changes || ('revoked ' || step);
    exception when insufficient_privilege then
      raise warning '% may not take back this privilege; let its owner run: revoke %', current_user, step;
    end;
  end loop;
end;
else
  foreach entry in array surplus loop
    continue when entry - 'column_name' in (select w - 'id' from unnest(wanted) as w); -- its table is wanted
    leftovers := leftovers || ('the grant of ' || coalesce('usage on schema ' || quote_ident(entry ->> 'schema_name'),
  'execute on routine ' || (entry ->> 'routine'),
  concat('select ', '(' || quote_ident(entry ->> 'column_name') || ') ', 'on ', entry ->> 'name')));
    if not is_apply and entry -> 'name' is not null and entry <@ any(wanted) then
      raise warning 'the role % may still read all columns of %; when no node needs them, run this '
        'again after "set tenantry.prune = on"', 'tenantry', entry ->> 'name';
    end if;
  end loop;
end if;
foreach entry in array wanted loop
  continue when tenantry_outbox.has_right(case when has_role then 'tenantry' else 'public' end, entry);
  step := format('%s to %I', coalesce('usage on schema ' || quote_ident(entry ->> 'schema_name'),
  'execute on routine ' || (entry ->> 'routine'),
  concat('select ', '(' || quote_ident(entry ->> 'column_name') || ') ', 'on ', entry ->> 'name')), 'tenantry');
  begin
    if has_role then
      execute 'grant ' || step;
      if not tenantry_outbox.has_right('tenantry', entry) then
        raise insufficient_privilege; -- such a grant only warns, but nodes would notice it
      end if;
      changes := changes || ('granted ' || step);
    end if;
    rights := rights || (entry - 'id');
  exception when insufficient_privilege then
    raise warning '% may not pass on this privilege; let its owner run: grant %', current_user, step;
  end;
end loop;

-- The function run runs a query of summing, its last argument. Planning would be most of a round, so
-- the body spells out the present queries, whose plans a session then keeps. A column with a new
-- type gives another query.
--
-- A kept plan freezes constants such as the label of an enum, and misses a new view or function that
-- hides an old one. So expressions with any of these are planned each time.
declare
  body text := concat(E'#variable_conflict use_column\nbegin\n', (
    select string_agg(
      distinct format(E'if $5 = %L then\n$6 := (%1$s);\nreturn;\nend if;\n', query) collate "C", '')
    from tenantry_outbox.sources(), tenantry_outbox.summing(relation,
      tenantry_outbox.naming(relation, columns, tenants, keys, '$1', null_is_all)) as query,
      regexp_split_to_array(lower(concat(tenant, ' ', key)), '[^[:alnum:]_]+') as words
    where concat(tenant, key) !~ '[''$]' and not words && array(
      select lower(name collate "default") from (
        select relname, relnamespace from pg_catalog.pg_class where oid >= 16384 and relkind = 'v'
        union all
        select proname, pronamespace from pg_catalog.pg_proc where oid >= 16384) as o(name, schema)
      where schema <> all(neighbors || keeper::oid))),
    E'execute $5 into $6 using $1, $2, $3, $4;\nend');
begin
  if body is distinct from (select prosrc from pg_catalog.pg_proc where oid = to_regproc('tenantry_outbox.run')) then
    execute format('create or replace function tenantry_outbox.run(jsonb, text, int, text, text, out jsonb) '
      'language plpgsql as %L', body);
    if is_intact then
      changes := changes || text 'adapted the queries of the outbox to the schema';
    end if;
  end if;
end;

-- The columns that the triggers compare for each kind, or null for all. They include those that the
-- previous version of the kind needed, so that nodes keep their proof until they have the new file.
-- Apply cannot know which files are in use, so for it all earlier columns remain needed.
declare
  shape constant text := 'kind text, relation text, needed text[], compared text[]';
  present jsonb := '[]';
  is_same boolean := is_intact;
  c record;
begin
  for c in
    select kind, relation, n.columns, n.kind is not null as is_in_file, earlier.kind is null as is_new,
      earlier.compared as before,
      case when needs is not null and kept is not null then array(
        select attname::text from pg_catalog.pg_attribute
        where attrelid = tenantry_outbox.locate(relation) and attname = any(needs || kept)
        order by attname) end as compared
    from (select distinct kind, relation from tenantry_outbox.sources()) as s
    left join ((select 'kind', jsonb '{}' where false
    union all select 'member', E'{"entries":[{"relation":"\\"grants\\"","columns":["member"]},{"relation":"\\"members\\"","columns":["id","org"]}],"parts":[{"tables":[{"relation":"\\"grants\\"","alias":"grants","names":["member","role"],"is_whole":false},{"relation":"\\"members\\"","alias":"m","names":["id","member","org","role","status"],"columns":["id"],"is_whole":false}],"calls":["array"],"fields":["id"],"is_unclear":false,"sql":"select org as tenant, id as key, status,\\n  array(select role from grants where member = m.id) as roles from members m","is_query":true},{"tables":[{"relation":"\\"members\\"","alias":"members","names":["id","org"],"is_whole":false}],"fields":["member"],"is_unclear":false,"sql":"(select org from members where id = changed.member)","is_query":false},{"fields":["member"],"is_unclear":false,"sql":"changed.member","is_query":false},{"fields":["org"],"is_unclear":false,"sql":"changed.org","is_query":false},{"fields":["id"],"is_unclear":false,"sql":"changed.id","is_query":false}]}'
    union all select 'price', E'{"entries":[{"relation":"\\"prices\\"","columns":["code"]}],"parts":[{"is_unclear":false,"sql":"","is_query":true},{"is_unclear":false,"sql":"","is_query":false},{"fields":["code"],"is_unclear":false,"sql":"changed.code","is_query":false}]}') as k(kind, usage)
      cross join tenantry_outbox.needs(k.usage)) as n using (kind, relation)
    left join jsonb_to_recordset(comparisons)
      as earlier(kind text, relation text, needed text[], compared text[]) using (kind, relation),
    lateral (
      select case when n.kind is null then earlier.compared else n.columns end, case
        when earlier.kind is null or prunes then '{}'
        when is_apply then earlier.compared
        when current_setting('tenantry.keep_columns', true) = 'off' then '{}'
        when earlier.needed is not distinct from n.columns then earlier.compared
        else earlier.needed end) as parts(needs, kept)
    order by kind collate "C", relation collate "C"
  loop
    present := present || jsonb_build_object('kind', c.kind, 'relation', c.relation,
      'needed', case when is_apply then c.compared else c.columns end, 'compared', c.compared);
    if not c.is_new and c.compared is distinct from c.before then
      is_same := false;
      changes := changes || format('kind %s now follows %s of table %s', c.kind,
        coalesce('columns (' || array_to_string(c.compared, ', ') || ')', 'all columns'), c.relation);
    end if;
    if c.is_in_file and c.compared is distinct from c.columns then
      leftovers := leftovers || format('updates of %s of table %s for kind %s', coalesce((
        select 'columns (' || string_agg(name, ', ') || ')' from unnest(c.compared) as name
        where name <> all(c.columns)), 'all columns'), c.relation, c.kind);
    end if;
  end loop;
  if not is_same then
    execute format(
      'create or replace function tenantry_outbox.comparisons() returns table (%s) language sql stable as %L',
      shape, format('select * from jsonb_to_recordset(%L) as c(%s)', present, shape));
  end if;
end;
perform tenantry_outbox.install('note4_8bd1d9e13788ca53', is_intact, format(
$$
-- A write must not fail here. Nodes notice an outbox that is gone or closed. Each block and each
-- expression costs every writer time, so the usual path has few.
declare
  old_values text[];
  new_values text[];
  spared text;
  place tid;
begin
  begin
    -- WHEN or UPDATE OF in the trigger would keep the application from altering these columns.
    spared := case when tg_op = 'UPDATE' then %1$s else '' end;
    if spared = ' member' or (not has_table_privilege('tenantry_outbox.outbox'::regclass, 'insert')
      or not has_table_privilege('tenantry_outbox.outbox'::regclass, 'select')
      or row_security_active('tenantry_outbox.outbox'::regclass)) then
      return null;
    end if;
    old_values := case when tg_op <> 'INSERT' then array[case when num_nulls(old."member") = 0 then format('%%s', old."member") end]::text[] end;
    new_values := case when tg_op <> 'DELETE' then array[case when num_nulls(new."member") = 0 then format('%%s', new."member") end]::text[] end;
  exception when others then
    -- A session keeps the plans above, and they fail once a column has another type. If a new plan
    -- fails too, a column is gone.
    declare
      sides constant text := ' from (select ($1).*) as old, (select ($2).*) as new';
    begin
      spared := '';
      if tg_op = 'UPDATE' then
        begin
          execute 'select ' || %1$L || sides into spared using old, new;
        exception when others then null;
        end;
      end if;
      if spared = ' member' or (not has_table_privilege('tenantry_outbox.outbox'::regclass, 'insert')
      or not has_table_privilege('tenantry_outbox.outbox'::regclass, 'select')
      or row_security_active('tenantry_outbox.outbox'::regclass)) then
        return null;
      end if;
      execute 'select case when $3 <> ''INSERT'' then array[case when num_nulls(old."member") = 0 then format(''%%s'', old."member") end]::text[] end, case when $3 <> ''DELETE'' then array[case when num_nulls(new."member") = 0 then format(''%%s'', new."member") end]::text[] end' || sides into old_values, new_values using old, new, tg_op;
    exception
      when undefined_table or insufficient_privilege then
        return null;
      when others then
        old_values := null;
        new_values := null;
    end;
  end;
  -- Inside of a block that catches errors, each row would cost a transaction ID.
  insert into tenantry_outbox.outbox (source, old_row, new_row)
  values ('note4_8bd1d9e13788ca53' || spared, old_values, nullif(new_values, old_values)) returning ctid into place;
  if place >= '(8192,0)' and hashtid(place) %% 4096 = 0 then
    begin
      perform tenantry_outbox.shed();
    exception when others then null;
    end;
  end if;
  return null;
end
$$, tenantry_outbox.sparing('note4_8bd1d9e13788ca53')));
perform tenantry_outbox.install('note4_e4f79cb2d23576fa', is_intact, format(
$$
-- A write must not fail here. Nodes notice an outbox that is gone or closed. Each block and each
-- expression costs every writer time, so the usual path has few.
declare
  old_values text[];
  new_values text[];
  spared text;
  place tid;
begin
  begin
    -- WHEN or UPDATE OF in the trigger would keep the application from altering these columns.
    spared := case when tg_op = 'UPDATE' then %1$s else '' end;
    if spared = ' member' or (not has_table_privilege('tenantry_outbox.outbox'::regclass, 'insert')
      or not has_table_privilege('tenantry_outbox.outbox'::regclass, 'select')
      or row_security_active('tenantry_outbox.outbox'::regclass)) then
      return null;
    end if;
    old_values := case when tg_op <> 'INSERT' then array[case when num_nulls(old."id") = 0 then format('%%s', old."id") end, case when num_nulls(old."org") = 0 then format('%%s', old."org") end]::text[] end;
    new_values := case when tg_op <> 'DELETE' then array[case when num_nulls(new."id") = 0 then format('%%s', new."id") end, case when num_nulls(new."org") = 0 then format('%%s', new."org") end]::text[] end;
  exception when others then
    -- A session keeps the plans above, and they fail once a column has another type. If a new plan
    -- fails too, a column is gone.
    declare
      sides constant text := ' from (select ($1).*) as old, (select ($2).*) as new';
    begin
      spared := '';
      if tg_op = 'UPDATE' then
        begin
          execute 'select ' || %1$L || sides into spared using old, new;
        exception when others then null;
        end;
      end if;
      if spared = ' member' or (not has_table_privilege('tenantry_outbox.outbox'::regclass, 'insert')
      or not has_table_privilege('tenantry_outbox.outbox'::regclass, 'select')
      or row_security_active('tenantry_outbox.outbox'::regclass)) then
        return null;
      end if;
      execute 'select case when $3 <> ''INSERT'' then array[case when num_nulls(old."id") = 0 then format(''%%s'', old."id") end, case when num_nulls(old."org") = 0 then format(''%%s'', old."org") end]::text[] end, case when $3 <> ''DELETE'' then array[case when num_nulls(new."id") = 0 then format(''%%s'', new."id") end, case when num_nulls(new."org") = 0 then format(''%%s'', new."org") end]::text[] end' || sides into old_values, new_values using old, new, tg_op;
    exception
      when undefined_table or insufficient_privilege then
        return null;
      when others then
        old_values := null;
        new_values := null;
    end;
  end;
  -- Inside of a block that catches errors, each row would cost a transaction ID.
  insert into tenantry_outbox.outbox (source, old_row, new_row)
  values ('note4_e4f79cb2d23576fa' || spared, old_values, nullif(new_values, old_values)) returning ctid into place;
  if place >= '(8192,0)' and hashtid(place) %% 4096 = 0 then
    begin
      perform tenantry_outbox.shed();
    exception when others then null;
    end;
  end if;
  return null;
end
$$, tenantry_outbox.sparing('note4_e4f79cb2d23576fa')));
perform tenantry_outbox.install('note4_1ef4ef5de619ddd5', is_intact, format(
$$
-- A write must not fail here. Nodes notice an outbox that is gone or closed. Each block and each
-- expression costs every writer time, so the usual path has few.
declare
  old_values text[];
  new_values text[];
  spared text;
  place tid;
begin
  begin
    -- WHEN or UPDATE OF in the trigger would keep the application from altering these columns.
    spared := case when tg_op = 'UPDATE' then %1$s else '' end;
    if spared = ' price' or (not has_table_privilege('tenantry_outbox.outbox'::regclass, 'insert')
      or not has_table_privilege('tenantry_outbox.outbox'::regclass, 'select')
      or row_security_active('tenantry_outbox.outbox'::regclass)) then
      return null;
    end if;
    old_values := case when tg_op <> 'INSERT' then array[case when num_nulls(old."code") = 0 then format('%%s', old."code") end]::text[] end;
    new_values := case when tg_op <> 'DELETE' then array[case when num_nulls(new."code") = 0 then format('%%s', new."code") end]::text[] end;
  exception when others then
    -- A session keeps the plans above, and they fail once a column has another type. If a new plan
    -- fails too, a column is gone.
    declare
      sides constant text := ' from (select ($1).*) as old, (select ($2).*) as new';
    begin
      spared := '';
      if tg_op = 'UPDATE' then
        begin
          execute 'select ' || %1$L || sides into spared using old, new;
        exception when others then null;
        end;
      end if;
      if spared = ' price' or (not has_table_privilege('tenantry_outbox.outbox'::regclass, 'insert')
      or not has_table_privilege('tenantry_outbox.outbox'::regclass, 'select')
      or row_security_active('tenantry_outbox.outbox'::regclass)) then
        return null;
      end if;
      execute 'select case when $3 <> ''INSERT'' then array[case when num_nulls(old."code") = 0 then format(''%%s'', old."code") end]::text[] end, case when $3 <> ''DELETE'' then array[case when num_nulls(new."code") = 0 then format(''%%s'', new."code") end]::text[] end' || sides into old_values, new_values using old, new, tg_op;
    exception
      when undefined_table or insufficient_privilege then
        return null;
      when others then
        old_values := null;
        new_values := null;
    end;
  end;
  -- Inside of a block that catches errors, each row would cost a transaction ID.
  insert into tenantry_outbox.outbox (source, old_row, new_row)
  values ('note4_1ef4ef5de619ddd5' || spared, old_values, nullif(new_values, old_values)) returning ctid into place;
  if place >= '(8192,0)' and hashtid(place) %% 4096 = 0 then
    begin
      perform tenantry_outbox.shed();
    exception when others then null;
    end;
  end if;
  return null;
end
$$, tenantry_outbox.sparing('note4_1ef4ef5de619ddd5')));


-- The tables that gain or lose a trigger.
select array_agg(m), changes || array_agg(distinct 'installed the trigger of table ' || relation)
into targets, changes
from tenantry_outbox.sources(), tenantry_outbox.family(relation::regclass) as m
where not tenantry_outbox.is_logged(m, id, unowned);
for stray in
  select distinct tgrelid::regclass as id, relname::text
  from pg_catalog.pg_trigger join pg_catalog.pg_proc as p on p.oid = tgfoid
  join pg_catalog.pg_class as c on c.oid = tgrelid
  where pronamespace = keeper and tgparentid = 0 and pg_has_role(relowner, 'usage')
    and tgrelid not in (select tenantry_outbox.family(relation::regclass) from tenantry_outbox.sources())
loop
  if is_apply and not prunes
    and array[stray.relname] in (select parse_ident(relation) from tenantry_outbox.sources())
  then
    raise 'the outbox follows table %, but this search_path finds another table of that name; give '
      'these nodes their own origin.postgres.outbox, or move the trigger with --prune', stray.id;
  end if;
  changes := changes || ('removed the trigger of table ' || stray.id);
end loop;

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

if not is_intact then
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
end if;
if to_regclass('tenantry_outbox.outbox_in_order') is null then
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
end if;
if to_regclass('tenantry_outbox.counter_in_order') is null then
  create index counter_in_order on tenantry_outbox.counter (round, xid);
end if;

-- The changes of the last rounds with their keys, as JSON. A new column of the counter would make
-- the migration wait for backups.
if to_regclass('tenantry_outbox.kept') is null then
  create unlogged table tenantry_outbox.kept (
    round bigint,
    total bigint, -- the bytes of this round and all earlier ones
    changes text
  ) with (vacuum_truncate = false, toast_tuple_target = 8160);
end if;
if to_regclass('tenantry_outbox.kept_in_order') is null then
  create index kept_in_order on tenantry_outbox.kept (round);
end if;
if to_regclass('tenantry_outbox.kept_by_total') is null then
  create index kept_by_total on tenantry_outbox.kept (total);
end if;

-- The spans of time whose rows a node has lately put into the outbox. Other nodes leave them out.
-- The source ends with the node's time zone, because other rows may pass in another one.
if to_regclass('tenantry_outbox.looks') is null then
  create unlogged table tenantry_outbox.looks (source text, since timestamptz, until timestamptz)
  with (vacuum_truncate = false);
end if;
if to_regclass('tenantry_outbox.looks_in_order') is null then
  create index looks_in_order on tenantry_outbox.looks (until);
end if;

-- The times that the rows of the last 5,000 rounds have put into a column, or null if they are unknown.
if to_regclass('tenantry_outbox.written') is null then
  create unlogged table tenantry_outbox.written (
    round bigint, at timestamptz default clock_timestamp(), source text, name text, times text[]
  ) with (vacuum_truncate = false);
end if;
if to_regclass('tenantry_outbox.written_in_order') is null then
  create index written_in_order on tenantry_outbox.written (round);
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

-- The tenants and kinds of the rounds after one.
create function tenantry_outbox.pairs(seen_round bigint, max_pairs int) returns json
language plpgsql stable as $$
begin
  return to_json(array(
    select array[tenant, kind] from tenantry_outbox.rounds where round > seen_round limit max_pairs));
end $$;

-- The transactions that were open in a snapshot, and have ended since.
create function tenantry_outbox.late(seen pg_snapshot) returns bigint[] language plpgsql stable as $$
begin
  return array(
    select x::text::bigint from pg_snapshot_xip(seen) as x where pg_visible_in_snapshot(x, pg_current_snapshot()));
end $$;

create type tenantry_outbox.news as (
  round bigint, snapshot pg_snapshot, pairs json, source text, old_row json, new_row json);

-- What is new after a round and a snapshot. One snapshot shows each commit, as a row or in a round.
--
-- The first row has the cursor for the next call, and the pairs of the new rounds. In another epoch,
-- it is missing. The others are rows of the outbox, whose values end at the length of a tenant.
--
-- PostgreSQL puts this query into the caller's plan, so the caller must set the rules.
create function tenantry_outbox.news(epoch text, seen_round bigint, seen pg_snapshot, max_pairs int)
returns setof tenantry_outbox.news language sql stable as $$
  select round, pg_current_snapshot(),
    case when round > seen_round then tenantry_outbox.pairs(seen_round, max_pairs) end,
    null::text, null::json, null::json
  from tenantry_outbox.latest
  where round >= seen_round
    and starts_with(epoch, concat(life, '/', extract(epoch from pg_postmaster_start_time())))
  union all
  select null, null, null, source, to_json(old_row::varchar(64)[]), to_json(new_row::varchar(64)[])
  from tenantry_outbox.outbox
  where xid >= pg_snapshot_xmax(seen)::text::bigint
    and xid < pg_snapshot_xmax(pg_current_snapshot())::text::bigint
  union all
  select null, null, null, source, to_json(old_row::varchar(64)[]), to_json(new_row::varchar(64)[])
  from tenantry_outbox.outbox
  where pg_snapshot_xmin(seen) < pg_snapshot_xmax(seen) and xid = any(tenantry_outbox.late(seen))
$$;

-- The same behind a pooler, where only a function keeps its plan.
create function tenantry_outbox.pooled_news(epoch text, seen_round bigint, seen pg_snapshot, max_rows int)
returns setof tenantry_outbox.news language plpgsql stable
set enable_seqscan = off set jit = off set row_security = off
set plan_cache_mode = force_generic_plan set lock_timeout = 100 as $$
begin
  return query select * from tenantry_outbox.news(epoch, seen_round, seen, max_rows) limit max_rows;
end $$;
end if;
-- The rights for the outbox itself. Those for looks exist only with times.
declare
  has_times boolean := exists (select from tenantry_outbox.times());
  reader regrole;
  may_relay boolean;
  may_look boolean;
begin
  foreach reader in array readers loop
    select bool_and(has) filter (where not for_times), bool_and(has) filter (where for_times)
      and has_column_privilege(reader, 'tenantry_outbox.outbox', 'source', 'insert')
      and has_column_privilege(reader, 'tenantry_outbox.outbox', 'new_row', 'insert')
    into may_relay, may_look
    from (values
      ('outbox', '{select,delete}'::text[], false), ('counter', '{select,insert,delete}', false),
      ('kept', '{select,insert,delete}', false), ('latest', '{select}', false), ('rounds', '{select}', false),
      ('looks', '{select,insert,delete}', true), ('written', '{select,insert,delete}', true)
      ) as t(name, verbs, for_times),
      unnest(verbs) as verb, has_table_privilege(reader, 'tenantry_outbox.' || name, verb) as has;
    continue when is_intact and may_relay and (may_look or not has_times);
    execute format('grant select, delete on tenantry_outbox.outbox to %1$s;'
      'grant select, insert, delete on tenantry_outbox.counter, tenantry_outbox.kept to %1$s;'
      'grant select on tenantry_outbox.latest, tenantry_outbox.rounds to %1$s', reader);
    if has_times then
      execute format('grant insert (source, new_row) on tenantry_outbox.outbox to %1$s;'
        'grant select, insert, delete on tenantry_outbox.looks, tenantry_outbox.written to %1$s', reader);
    elsif may_look and not pg_has_role(reader, current_user, 'usage') then
      execute format('revoke insert (source, new_row) on tenantry_outbox.outbox from %1$s;'
        'revoke select, insert, delete on tenantry_outbox.looks, tenantry_outbox.written from %1$s', reader);
    end if;
    if is_intact then
      changes := changes || format('granted the use of the outbox to %s', reader);
    end if;
  end loop;
end;
if is_intact and exists (
  select from pg_catalog.pg_proc where pronamespace = keeper and not has_function_privilege('public', oid, 'execute'))
then
  changes := changes || text 'granted the functions of the outbox to public';
end if;
-- Records the rights with the keeper. A view has the names: it outlasts a crash and a dump, and no
-- publication has it. IDs outlast a new name. They are rows, so no dump of the schema has them, and
-- they count only in the table that they were written to.
declare
  recorded jsonb[];
begin
  rights := array(select r from unnest(rights) as r group by r order by r::text collate "C");
  if to_regclass(keeper || '.grant_ids') is null then
    execute format('create unlogged table %s.grant_ids (home oid, entry jsonb, id oid, column_number smallint)',
      keeper);
  end if;
  if to_regclass(keeper || '.grants') is not null then
    execute format($sql$select array(select to_jsonb(g) -> 'entry' from %s.grants as g)$sql$, keeper)
    into recorded;
  end if;
  if (recorded @> rights and recorded <@ rights) is not true then
    execute format($sql$
      drop view if exists %1$s.grants;
      create view %1$s.grants as
      select reader, schema_name, coalesce(c.oid::regclass, %1$s.locate(name)) as relation,
        column_name, case when c.oid is not null then column_number end as column_number, routine, e.entry
      from jsonb_array_elements(%2$L) as e(entry)
      cross join jsonb_to_record(e.entry)
        as g(reader name, schema_name name, name text, column_name name, routine text)
      left join %1$s.grant_ids as i on i.entry = e.entry and home = i.tableoid
      left join pg_catalog.pg_class as c on c.oid = id$sql$, keeper, to_jsonb(rights));
    changes := coalesce(nullif(changes, '{}'), '{updated the record of granted privileges}');
  end if;
  execute format($sql$
    with present as (
      select '%1$s.grant_ids'::regclass::oid, entry, id::oid, attnum
      from unnest($1) as entry cross join %1$s.locate(entry ->> 'name') as id
      left join pg_catalog.pg_attribute on attrelid = id and attname = entry ->> 'column_name'),
    outdated as (delete from %1$s.grant_ids as i where exists (select i.* except table present))
    insert into %1$s.grant_ids table present except table %1$s.grant_ids$sql$, keeper) using rights;
end;

-- This also gives the outbox a new version, so nodes inspect it and doubt everything.
if changes <> '{}' then
  execute format('create or replace function tenantry_outbox.installation(out format int, out seal text) '
    'language sql stable as %L', format('select 4, %L', (select encode(sha256(convert_to('0acd24f0d7313880' || string_agg(part, '' order by part collate "C"), 'UTF8')), 'hex')
  from (
    select concat(proname, prosecdef, provolatile, proconfig, prosrc) from pg_catalog.pg_proc
    where pronamespace = keeper and proname <> 'installation'
    union all
    select concat(relname, relkind) from pg_catalog.pg_class where relnamespace = keeper) as p(part))));
  -- A new partition needs its trigger's function. The others have only the rights of their caller.
  grant execute on all functions in schema tenantry_outbox to public;
end if;
if is_apply then
  perform set_config('tenantry.report', json_build_object('changes', changes, 'kept', leftovers)::text, true);
end if;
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
    when sqlstate = '25006' then 'Run this on the primary, in a session that may write.'
    when subject is not null then 'Correct the file, and try again.' end);
end;
end loop;
raise 'a long transaction, a backup, or a vacuum holds a lock; run this again later'
  using detail = concat('Nothing has changed. The last step was: ', step);
end
$body0$;
