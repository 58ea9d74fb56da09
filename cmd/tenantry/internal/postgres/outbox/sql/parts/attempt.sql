neighbors := array(
  select n.oid from pg_catalog.pg_namespace as n
  join pg_catalog.pg_proc on pronamespace = n.oid and proname = 'sources'
  where starts_with(nspname, 'tenantry_') and nspname <> 'tenantry_outbox');

-- Writers queue behind a waiting lock. So an attempt waits only for a moment, and then gives up all
-- of its locks. Later ones wait longer, for a table that always has a writer, but end before
-- PostgreSQL looks for a deadlock.
for attempt in 1..35 loop
begin
if attempt > 1 then
{{parts/vacuum.sql}}
end if;
patience := least(100 + 50 * greatest(0, attempt - 10), 750,
  ceil(750 * extract(epoch from current_setting('deadlock_timeout')::interval)));
perform set_config('lock_timeout', patience::text, true),
  set_config('client_min_messages', 'warning', true);
subject := null;
changes := '{}';
rights := '{}';
keeper := to_regnamespace('tenantry_outbox');
{{parts/recall.sql}}
