{{/* The objects of the catalog that a text may depend on. $1 is a JSON array of its names, and $2
is the text. A name counts for each object that has it, so the result errs toward too much.

Objects below 16384 belong to PostgreSQL. The languages up to 13 are compiled. */}}
{{- define "inspect" -}}
with recursive roots(names) as (
  select array(select json_array_elements_text($1)::name)
),
-- The rights of reader count for a table. Caller runs the functions.
used(class, id, reader, caller) as (
  select 0::oid, 0::oid, oid, oid from pg_roles where rolname = current_user
  union
  select next.class, next.id, case when next.is_read then inside.reader else 0 end, inside.caller
  from roots, used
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
    -- The catalog does not know what the body of a function uses, so its words count as names.
    select named.class, named.id, true as is_read from (
      select $2::text, roots.names where used.class = 0
      union all
      select p.prosrc, array(
        select unnest(array[m[1], lower(m[1] collate "C")])::name from (
          values ('((?:[^[:space:][:punct:]]|[_$])+)'), ('"([^"]+)"')) as patterns(word),
          regexp_matches(concat(p.prosrc, ' ', p.proconfig), word, 'g') as m)
      where p.prolang > 13) as body(text, names),
    lateral {{template "schemas" "body.names"}},
    lateral (
      select tableoid, oid from pg_class
      where relname = any(body.names) and relnamespace = any(schemas) and relkind not in ('i', 'I')
      union all
      select tableoid, oid from pg_proc
      where proname = any(body.names) and pronamespace = any(schemas)
      union all
      select tableoid, oid from pg_type
      where typname = any(body.names) and typnamespace = any(schemas)
      union all
      select o.tableoid, o.oid from pg_operator as o join pg_proc as f on f.oid = oprcode
      where o.oid >= 16384 and oprnamespace = any(schemas)
        and f.prolang > 13 and position(oprname in body.text) > 0) as named(class, id)
    union all
    select refclassid, refobjid, p.oid is not null from pg_depend
    where classid = used.class and objid = used.id
      and (classid <> 'pg_class'::regclass or refclassid = 'pg_type'::regclass)
    union all
    select refclassid, refobjid, true from pg_rewrite as r
    join pg_depend on classid = r.tableoid and objid = r.oid
    where ev_class = v.oid and ev_type = '1' and refobjid <> v.oid
    union all
    select used.class, inhrelid, false from pg_inherits
    where used.class = 'pg_class'::regclass and inhparent = used.id
    union all
    select 'pg_proc'::regclass::oid, castfunc, false from pg_cast
    where used.class = 'pg_type'::regclass and castsource = used.id) as next
  where next.id >= 16384 and next.class in (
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
select ids, {{template "version"}},
  coalesce((select bool_and(shows_all) from guarded), false),
  exists (select from pg_proc where oid = any(ids) and prolang > 13),
  exists (select from pg_class where oid = any(ids) and relkind = 'v')
from roots, (select array(select distinct id from used where id <> 0) offset 0) as found(ids)
{{- end}}

{{define "schemas" -}}
(select array(select oid from pg_namespace where nspname = any(current_schemas(false) || {{.}}))
 offset 0) as path(schemas)
{{- end}}

{{/* A hash of the catalog's rows about the objects ids, and about others with these names. Each
change gives a row a new xmin. ANALYZE and VACUUM leave it alone. */}}
{{define "version" -}}
(select coalesce(sum(hashtextextended(state, 0)), 0) from {{template "schemas" "names"}}, lateral (
 select concat(oid, '/', xmin, row_security_active(oid)) from pg_class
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
 union all select concat(oid, '/', xmin, role = 0 or pg_has_role(role, 'usage'))
  from pg_policy, unnest(polroles) as role where polrelid = any(ids)) as states(state))
{{- end}}
