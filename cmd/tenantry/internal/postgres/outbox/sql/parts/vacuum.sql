-- Autovacuum gives way only to a process that has waited for deadlock_timeout. This waits so long
-- for a lock that holds up neither writers nor nodes. It first locks the tables that are free, so
-- that autovacuum cannot move on to them.
declare
  target record;
begin
  perform pg_stat_clear_snapshot();
  for target in
    select id::regclass, pid, count(pid) over () as vacuums
    from (
      select unnest(targets)::oid
      union
      select tgrelid from pg_catalog.pg_trigger join pg_catalog.pg_proc as p on p.oid = tgfoid
      where pronamespace = to_regnamespace('tenantry_outbox')
      union
      select oid from pg_catalog.pg_class
      where relnamespace = to_regnamespace('tenantry_outbox') and relkind = 'r') as t(id)
    left join (
      select relation, pid from pg_catalog.pg_locks join pg_catalog.pg_stat_activity using (pid)
      where datname = current_database() and usesysid is null and pid <> all(awaited)) as v on relation = id
    order by pid nulls first
  loop
    exit when target.vacuums = 0;
    perform set_config('lock_timeout', case when target.pid is null then 1 else
      ceil(1000 * extract(epoch from current_setting('deadlock_timeout')::interval)) + 2000 end::text, true);
    begin
      if has_table_privilege(target.id, 'update, delete, truncate') then
        execute format('lock table only %s in share update exclusive mode', target.id);
      elsif target.pid is not null then
        -- The right TRIGGER does not allow LOCK. This waits for the same lock, and changes nothing.
        execute format('comment on table %s is null', target.id);
        raise insufficient_privilege;
      end if;
    exception
      when insufficient_privilege then null;
      when lock_not_available then awaited := array_remove(awaited || target.pid, null);
    end;
  end loop;
end;
