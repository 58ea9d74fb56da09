{{parts/declare.sql}}
begin
{{parts/attempt.sql}}
declare
  trusted constant regrole[] := '{}';
  backup regrole;
begin
{{parts/distrust.sql}}
end;
surplus := rights;
{{parts/revoke.sql}}
-- Another outbox inherits the rights that are left, so the last one takes them back.
keeper := (
  select min(relnamespace) from pg_catalog.pg_class
  where relname = 'grants' and relnamespace = any(neighbors) and pg_get_userbyid(relowner) = current_user);
if keeper is not null and rights <> '{}' then
  if to_regproc(keeper || '.locate') is null then -- format 1 has a table
    execute format($sql$
      insert into %s.grants select reader, schema_name, name::regclass, column_name
      from jsonb_to_recordset($1) as g(reader name, schema_name name, name text, column_name name)$sql$,
      keeper) using to_jsonb(rights);
  else
{{parts/recall.sql}}
{{parts/record.sql}}
  end if;
end if;
steps := array({{parts/drops.sql}}
  where o.type in ('view', 'function', 'procedure', 'type', 'table')
  order by p.prorettype = 'trigger'::regtype desc nulls last);
{{parts/lock.sql}}
-- The schema stays if this role could not create it again.
if has_database_privilege(current_database(), 'create') and exists (
  select from pg_catalog.pg_namespace where nspname = 'tenantry_outbox' and pg_has_role(nspowner, 'usage'))
then
  drop schema tenantry_outbox cascade;
end if;
{{parts/end.sql}}
