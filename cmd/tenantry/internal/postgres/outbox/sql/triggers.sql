-- How the changed rows of each table name the items of each kind. If the tenant is a plain column,
-- tenant_at is its position in a row of the outbox. Such a row has the columns of all sources of its
-- table, and one source needs only its own.
create function tenantry_outbox.sources() returns table (
  id text, kind text, relation text, columns text[], tenants text, keys text, tenant text, key text,
  unowned boolean, times text[], null_is_all boolean, tenant_at int, own_columns text[])
language sql immutable as {{sources}};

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
    raise 'it does not exist; %', {{table advice}};
  end if;
  perform tenantry_outbox.attach(root, source);
  if lacks is not null then
    raise 'it has no stored column "%"; %', lacks, {{column advice}};
  end if;
end $$;
