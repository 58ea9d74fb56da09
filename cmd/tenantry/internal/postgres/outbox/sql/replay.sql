-- Keeps the changes of a round for nodes that miss it. All rounds share 16 MiB. Each counts as 4 KiB
-- or more, so none outlasts its row in the counter.
create function tenantry_outbox.keep_keys(this_round bigint, changes text) returns void
language plpgsql as $$
declare
  room constant int := 16 * 1024 * 1024;
  size int := greatest(octet_length(changes), 4096);
  reached bigint;
begin
  if size > room / 16 then
    return;
  end if;
  insert into tenantry_outbox.kept (round, total, changes)
  select this_round, coalesce(max(total), 0) + size, keep_keys.changes from tenantry_outbox.kept
  returning total into reached;
  -- The lower end spares the dead rows that a long snapshot keeps.
  delete from tenantry_outbox.kept where total > reached - size - room and total <= reached - room;
end $$;

-- The changes of the rounds after one, up to another. Of a round whose keys are gone, only tenants
-- and kinds are left. A forgotten round has changed everything.
create function tenantry_outbox.replay(applied bigint, up_to bigint)
returns table (tenant text, kind text, changes text) language plpgsql stable
set enable_seqscan = off set jit = off set plan_cache_mode = force_generic_plan as $$
declare
  with_keys bigint[] := '{}';
  this_round bigint;
begin
  for this_round, changes in -- keys from a restore or an earlier life have another writer
    select k.round, k.changes from tenantry_outbox.kept as k
    where k.round > applied and k.round <= up_to and (
      select bool_or(c.xmin = k.xmin) from tenantry_outbox.counter as c
      where c.round = k.round and c.xmin::text::bigint = c.xid % 4294967296)
    order by k.round
  loop
    with_keys := with_keys || this_round;
    return next;
  end loop;
  if cardinality(with_keys) < up_to - applied then
    return query select distinct r.tenant, r.kind, null from tenantry_outbox.rounds as r
      where r.round > applied and (r.round <= up_to or r.kind = '')
        and r.round not in (select unnest(with_keys));
  end if;
end $$;

-- The last round, and whether rows wait for the next. In the snapshot of a poll that found nothing to
-- do, it returns no row. If a crash repeats that snapshot, the next proof relays the rows.
create function tenantry_outbox.poll(idle text)
returns table (last_round bigint, has_rows boolean, snapshot text)
language plpgsql stable set enable_seqscan = off set jit = off set lock_timeout = 100 as $$
begin
  snapshot := pg_current_snapshot();
  if snapshot is distinct from idle then
    return query select round, exists (select from tenantry_outbox.waiting()), snapshot
      from tenantry_outbox.latest;
  end if;
end $$;
