-- The rights for the outbox itself. Those for looks exist only with times.
declare
  has_times boolean := exists (select from tenantry_outbox.times());
  reader regrole;
  may_relay boolean;
  may_look boolean;
begin
  foreach reader in array readers loop
    select bool_and(has) filter (where not for_times), bool_and(has) filter (where for_times)
      and has_column_privilege(reader, 'tenantry_outbox.outbox', 'source', 'insert')
      and has_column_privilege(reader, 'tenantry_outbox.outbox', 'new_row', 'insert')
    into may_relay, may_look
    from (values
      ('outbox', '{select,delete}'::text[], false), ('counter', '{select,insert,delete}', false),
      ('kept', '{select,insert,delete}', false), ('latest', '{select}', false), ('rounds', '{select}', false),
      ('looks', '{select,insert,delete}', true), ('written', '{select,insert,delete}', true)
      ) as t(name, verbs, for_times),
      unnest(verbs) as verb, has_table_privilege(reader, 'tenantry_outbox.' || name, verb) as has;
    continue when is_intact and may_relay and (may_look or not has_times);
    execute format('grant select, delete on tenantry_outbox.outbox to %1$s;'
      'grant select, insert, delete on tenantry_outbox.counter, tenantry_outbox.kept to %1$s;'
      'grant select on tenantry_outbox.latest, tenantry_outbox.rounds to %1$s', reader);
    if has_times then
      execute format('grant insert (source, new_row) on tenantry_outbox.outbox to %1$s;'
        'grant select, insert, delete on tenantry_outbox.looks, tenantry_outbox.written to %1$s', reader);
    elsif may_look and not pg_has_role(reader, current_user, 'usage') then
      execute format('revoke insert (source, new_row) on tenantry_outbox.outbox from %1$s;'
        'revoke insert, delete on tenantry_outbox.looks, tenantry_outbox.written from %1$s', reader);
    end if;
    if is_intact then
      changes := changes || format('granted the use of the outbox to %s', reader);
    end if;
  end loop;
end;
if is_intact and exists (
  select from pg_catalog.pg_proc where pronamespace = keeper and not has_function_privilege('public', oid, 'execute'))
then
  changes := changes || text 'granted the functions of the outbox to public';
end if;
