-- The objects of the catalog that a text may depend on. $1 is a JSON array of its names, and $2 is
-- the text. A name counts for each object that has it, so the result errs toward too much. Objects
-- below 16384 belong to PostgreSQL, and the languages up to 13 are compiled.
--
-- The rights of reader count for a table, and caller runs the functions. The depth is 0 for an
-- object that the text names, 1 for one that a plan may show, and 2 for one that a function reads.
with recursive used(class, id, reader, caller, depth, names) as (
  select 0::oid, 0::oid, oid, oid, 0, array(select json_array_elements_text($1)::name) collate "C"
  from pg_roles where rolname = current_user
  union
  select next.class, next.id, case when next.is_read then inside.reader else 0 end, inside.caller,
    greatest(next.depth, case when v.oid is not null then used.depth end),
    -- The catalog does not know what the body of a function uses, so its words count as names.
    array(
      select distinct unnest(array[m[1], lower(m[1] collate "C")])::name
      from pg_proc as f, (values ('((?:[^[:space:][:punct:]]|[_$])+)'), ('"([^"]+)"')) as w(word),
        regexp_matches(concat(f.prosrc, ' ', f.proconfig), word, 'g') as m
      where f.tableoid = next.class and f.oid = next.id and f.prolang > 13 order by 1)
  from used
  left join pg_proc as p on used.class = p.tableoid and p.oid = used.id
  left join pg_class as v on used.class = v.tableoid and v.oid = used.id and v.relkind = 'v',
  lateral (select case when p.prosecdef then p.proowner else used.caller end) as runs(caller),
  lateral (
    select runs.caller, case
      when v.oid is null or exists (
        select from pg_options_to_table(v.reloptions)
        where case when option_name = 'security_invoker' then option_value::boolean end)
      then runs.caller else v.relowner end as reader) as inside,
  lateral (
    select array(select oid from pg_namespace where nspname = any(current_schemas(false) || names))
    offset 0) as path(schemas),
  lateral (
    select tableoid, oid, true, case
      when p.oid is null then 0
      when lower(relname) in (
        select lower(m[3]) from regexp_matches(p.prosrc,
          '[[:<:]](from|join)[[:space:]]+([[:alnum:]_"]+[.])*"*([[:alnum:]_]+)', 'gi') as m) then 2
      else 1 end
    from pg_class
    where relname = any(names) and relnamespace = any(schemas) and relkind not in ('i', 'I')
    union all
    select tableoid, oid, true, 0 from pg_proc where proname = any(names) and pronamespace = any(schemas)
    union all
    select tableoid, oid, true, 0 from pg_type where typname = any(names) and typnamespace = any(schemas)
    union all
    select o.tableoid, o.oid, true, 0 from pg_operator as o join pg_proc as f on f.oid = oprcode
    where names <> '{}' and o.oid >= 16384 and oprnamespace = any(schemas) and f.prolang > 13
      and position(oprname in coalesce(p.prosrc, $2::text)) > 0
    union all
    select refclassid, refobjid, p.oid is not null, 2 from pg_depend
    where classid = used.class and objid = used.id
      and (classid <> 'pg_class'::regclass or refclassid = 'pg_type'::regclass)
    union all
    select refclassid, refobjid, true, 1 from pg_rewrite as r
    join pg_depend on classid = r.tableoid and objid = r.oid
    where ev_class = v.oid and ev_type = '1' and refobjid <> v.oid
    union all
    select used.class, inhrelid, false, 0 from pg_inherits
    where used.class = 'pg_class'::regclass and inhparent = used.id
    union all
    select 'pg_class'::regclass, typrelid, false, 0 from pg_type
    where used.class = tableoid and oid = used.id
    union all
    select 'pg_proc'::regclass, castfunc, false, 0 from pg_cast
    where used.class = 'pg_type'::regclass and used.id in (castsource, casttarget)
  ) as next(class, id, is_read, depth)
  -- A type may lead to a view, which nobody reads.
  where next.id >= 16384 and (used.reader <> 0 or v.oid is null) and next.class in (
    'pg_class'::regclass, 'pg_proc'::regclass, 'pg_type'::regclass, 'pg_operator'::regclass)
),
-- For each table whose policies apply: whether they plainly show all rows.
guarded(shows_all) as (
  select coalesce((
    select bool_and(polpermissive) and bool_or(
      case when starts_with(polqual::text, '{CONST') then pg_get_expr(polqual, 0) = 'true' end)
    from pg_policy
    where polrelid = c.oid and polcmd in ('r', '*') and exists (
      select from unnest(polroles) as role where role = 0 or pg_has_role(reader, role, 'usage'))
    ), false)
  from used
  join pg_class as c on class = c.tableoid and c.oid = id and relrowsecurity
  join pg_roles as r on r.oid = reader and not rolsuper and not rolbypassrls
  where (relforcerowsecurity or not pg_has_role(reader, relowner, 'usage'))
    and has_any_column_privilege(reader, c.oid, 'select')
)
select json_build_object(
  'IDs', ids::text, 'Names', names::text, 'Version', VERSION::text,
  'HasOpenPolicies', (select bool_and(shows_all) from guarded),
  'IsIndirect', exists (select from pg_proc where oid = any(ids) and prolang > 13)
    or exists (select from pg_class where oid = any(ids) and relkind = 'v'),
  'Behind', (
    select json_agg(json_build_object('Schema', nspname, 'Table', relname, 'InFunction', depth = 2))
    from used join pg_class as c on class = c.tableoid and c.oid = id and relkind in ('r', 'p')
    join pg_namespace as n on n.oid = relnamespace
    where depth > 0 and reader <> 0))
from (
  select array(select id from used where id <> 0 union select reader from used where reader <> 0),
    array(select distinct unnest(names) from used)
  offset 0) as found(ids, names)
