-- The relations and compiled functions that no trigger can watch. $1 has the IDs of a footprint, and
-- $2 is a JSON array of the words of its SQL, because a footprint lacks PostgreSQL's own objects.
select json_build_object(
  'Type', case
    when relkind = 'f' then 'foreign table' when relkind = 'S' then 'sequence' else 'catalog' end,
  'Name', relname, 'SQL', c.oid::regclass::text,
  'IsChild', exists (select from pg_inherits where inhrelid = c.oid and inhparent = any($1::oid[])))
from pg_class as c, (select array(select json_array_elements_text($2)::name)) as text(words)
where c.oid = any($1::oid[]) and relkind in ('f', 'S')
  or relname = any(words) and relkind in ('r', 'v') and relnamespace = any(array(
    select oid from pg_namespace
    where nspname = 'pg_catalog' or nspname = 'information_schema' and nspname = any(words)))
union all
-- The languages up to 13 are compiled. An immutable function promises to read no table.
select json_build_object('Type', 'function', 'Name', proname)
from pg_proc as p
where oid = any($1::oid[]) and prolang <= 13 and provolatile <> 'i'
  -- Only the server calls these, for a type or an index.
  and not 'internal'::regtype = any(proargtypes)
  and not exists (
    select from pg_type as t where t.oid = any($1::oid[])
      and p.oid in (typinput, typoutput, typsend, typmodin, typmodout))
  -- These extensions only compute.
  and coalesce(probin, '') !~ '(^|/)(unaccent|pg_trgm|pgcrypto|uuid-ossp|hstore|ltree|isn)$'
