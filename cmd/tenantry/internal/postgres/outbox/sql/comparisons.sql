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
    left join (({{usages}}) as k(kind, usage)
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
