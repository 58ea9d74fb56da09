-- These functions bound an outbox that no node empties.

-- An estimate of the rows in the outbox.
create function tenantry_outbox.size() returns bigint language plpgsql as $$
declare
  outbox regclass := 'tenantry_outbox.outbox';
begin
  return pg_stat_get_live_tuples(outbox) + pg_stat_get_xact_tuples_inserted(outbox)
    - pg_stat_get_xact_tuples_deleted(outbox);
end $$;

create function tenantry_outbox.is_full() returns boolean language sql as $$
  select tenantry_outbox.size() >= 2000000
$$;

-- Replaces some rows of a full outbox with one that concerns everything. That row has the lowest ID,
-- which is never done, so no proof can pass it. Rows that a relay is about to take stay, because the
-- relay would wait for the writer.
create function tenantry_outbox.shed() returns void
language plpgsql set enable_seqscan = off set enable_tidscan = on set jit = off as $$
declare
  pages record;
begin
  if not tenantry_outbox.is_full() then
    return;
  end if;
  if current_setting('transaction_isolation') = 'serializable' then
    perform tenantry_outbox.mark_skip(); -- a read could make the transaction fail at its commit
    return;
  end if;
  pages := tenantry_outbox.sample(256);
  with gone as (
    delete from tenantry_outbox.outbox where ctid = any(array(
      select ctid from tenantry_outbox.outbox
      where ctid >= pages.low and ctid < pages.high and at < clock_timestamp() - interval '2 s'
      for update skip locked))
    returning 1)
  insert into tenantry_outbox.outbox (xid) select 1 from gone having count(*) > 0;
end $$;

-- Tells the nodes that this transaction may commit without its rows. A row could not tell them: each
-- transaction would need its own, so the outbox would still grow. A sequence is the one thing that a
-- serializable writer can overwrite without a conflict, and setval leaves its lastval() alone.
create function tenantry_outbox.mark_skip() returns void language plpgsql as $$
declare
  xid text := pg_current_xact_id();
begin
  if current_setting('tenantry_outbox.skipping', true) is distinct from xid then
    perform setval('tenantry_outbox.last_skip', (extract(epoch from clock_timestamp()) * 1000000)::bigint),
      set_config('tenantry_outbox.skipping', xid, true);
  end if;
end $$;

-- Whether a serializable writer leaves out its row. Statistics are slow on PostgreSQL 14, so it reads
-- none until shed has found the outbox full.
create function tenantry_outbox.skips() returns boolean language plpgsql as $$
begin
  if pg_sequence_last_value('tenantry_outbox.last_skip') is null or not tenantry_outbox.is_full() then
    return false;
  end if;
  perform tenantry_outbox.mark_skip();
  return true;
end $$;

-- Adds a row that concerns everything after each skip, and again whenever a transaction ends that was
-- open then. The caller must not have written yet: its ID must be above that of each skipping writer.
create function tenantry_outbox.cover_skips() returns void
language plpgsql security definer set search_path = pg_catalog, pg_temp set jit = off as $$
declare
  skip bigint := pg_sequence_last_value('tenantry_outbox.last_skip');
begin
  if skip is null or exists (
    select from tenantry_outbox.covered where last_skip = skip and not suspects && tenantry_outbox.ended())
  then
    return;
  end if;
  perform tenantry_outbox.take_turn();
  with earlier as (delete from tenantry_outbox.covered returning *)
  insert into tenantry_outbox.covered (last_skip, suspects)
  select skip, coalesce(
    (select suspects from earlier where last_skip = skip limit 1),
    int8multirange(int8range(1, pg_current_xact_id()::text::bigint))) - tenantry_outbox.ended();
  insert into tenantry_outbox.outbox (xid) values (1);
end $$;
