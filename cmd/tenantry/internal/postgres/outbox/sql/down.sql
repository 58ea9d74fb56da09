{{parts/declare.sql}}
{{parts/attempt.sql}}
if to_regclass('tenantry_outbox.grants') is not null then
  for step in
    select format('revoke select %s on %s from %I', '(' || quote_ident(coalesce((
      select attname from pg_catalog.pg_attribute
      where attrelid = relation and (attname = column_name or attnum = column_number)
      order by attname = column_name desc limit 1), column_name)) || ')', relation, reader)
    from tenantry_outbox.grants join pg_catalog.pg_class on pg_class.oid = relation
    union all
    select format('revoke execute on routine %s from %I', to_jsonb(g) ->> 'routine', reader)
    from tenantry_outbox.grants as g where to_jsonb(g) ->> 'routine' is not null
    union all
    select format('revoke usage on schema %I from %I', schema_name, reader)
    from tenantry_outbox.grants where schema_name is not null
  loop
    begin
      execute step;
    exception when undefined_column or undefined_function or undefined_object or invalid_schema_name then
      raise warning 'skipped, because a name is gone: %', step;
    when insufficient_privilege then
      raise warning '% may not take back this right; let its owner run: %', current_user, step;
    end;
  end loop;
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
