-- The columns that the triggers compare for each kind, or null for all. They include those that the
-- previous version of the kind needed, so that nodes keep their proof until they have the new file.
select jsonb_agg(to_jsonb(c) order by kind, relation) into comparisons from (
  select k.kind, n.relation, k.version, n.columns as needed, previous.kept,
    case when n.columns is not null and previous.kept is not null then array(
      select attname from pg_catalog.pg_attribute
      where attrelid = tenantry_outbox.locate(n.relation) and attname = any(n.columns || previous.kept)
      order by 1) end as compared
  from ({{usages}}) as k(kind, version, usage)
  cross join tenantry_outbox.needs(k.usage) as n
  left join jsonb_to_recordset(comparisons)
    as earlier(kind text, relation text, version text, needed text[], kept text[]) using (kind, relation)
  cross join lateral (
    select case
      when earlier.version is null or current_setting('tenantry.keep_columns', true) = 'off' then '{}'
      when earlier.version = k.version then earlier.kept
      else earlier.needed end) as previous(kept)) as c;
execute format(
  'create function tenantry_outbox.comparisons() returns table (%s) language sql stable as %L',
  shape, format('select * from jsonb_to_recordset(%L) as c(%s)', comparisons, shape))
from concat('kind text, relation text, version text, needed text[], kept text[], compared text[]') as shape;
