-- A column, and each one that its foreign keys lead to. Columns with one sequence have the same ID.
with recursive reached(relation, number, is_referenced) as (
  select attrelid, attnum, false
  from pg_attribute join pg_class as c on c.oid = attrelid join pg_namespace as n on n.oid = relnamespace
  where nspname = $1 and relname = $2 and attname = $3
  union
  select confrelid, confkey[array_position(conkey, number)], cardinality(confkey) = 1
  from reached join pg_constraint on conrelid = relation and contype = 'f' and number = any(conkey))
select coalesce(sequence::text, concat(relation, '.', number)),
  case lower(attname) when 'id' then relname else attname end,
  is_referenced or sequence is not null or lower(attname) = 'id'
from reached
join pg_class as c on c.oid = relation
join pg_attribute on attrelid = relation and attnum = number
left join lateral (
  select oid from pg_class where relkind = 'S' and oid in (
    select refobjid from pg_attrdef as d join pg_depend on classid = d.tableoid and objid = d.oid
    where adrelid = relation and adnum = number
    union all
    select objid from pg_depend
    where refclassid = c.tableoid and refobjid = relation and refobjsubid = number and deptype = 'i')
) as s(sequence) on true
