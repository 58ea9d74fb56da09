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
