-- Runs of "postgres apply" take turns, also for two outboxes, because they share rights.
for tries in 1..1200 loop
  exit when pg_try_advisory_xact_lock(hashtext('tenantry'), 1);
  if tries = 10 then
    raise notice 'another migration of Tenantry is running, waiting for up to 2 min';
  elsif tries = 1200 then
    raise 'another migration of Tenantry is still running; end its transaction, and run this again';
  end if;
  perform pg_sleep(0.1);
end loop;
