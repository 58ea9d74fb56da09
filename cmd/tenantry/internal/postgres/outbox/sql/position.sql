-- A row of the outbox.
create type tenantry_outbox.note as (
  place tid, xid bigint, at timestamptz, source text, old_row text[], new_row text[]);

-- The transactions that have ended.
create function tenantry_outbox.ended() returns int8multirange language plpgsql stable as $$
declare
  snapshot pg_snapshot := pg_current_snapshot();
  begun int8multirange := int8multirange(int8range(1, pg_snapshot_xmax(snapshot)::text::bigint));
begin
  if pg_snapshot_xmin(snapshot) = pg_snapshot_xmax(snapshot) then
    return begun;
  end if;
  return begun - (
    select coalesce(range_agg(int8range(x::text::bigint, x::text::bigint + 1)), '{}')
    from pg_snapshot_xip(snapshot) as x);
end $$;

-- The rows that wait, with a limit for each span of transactions and one for all. The spans leave
-- out relayed and open transactions, so neither dead nor uncommitted rows slow this down.
create function tenantry_outbox.waiting(per_span int default 1, total int default 1)
returns setof tenantry_outbox.note language plpgsql stable
set enable_seqscan = off set enable_bitmapscan = off set jit = off set row_security = off
set plan_cache_mode = force_generic_plan set lock_timeout = 100 as $$
declare
  span record;
  returned int;
begin
  for span in
    select partial as low, partial + 1 as high, since from tenantry_outbox.latest where partial > 0
    union all
    select lower(r), upper(r), '-infinity'
    from tenantry_outbox.latest, unnest(tenantry_outbox.ended() - done) as r
  loop
    return query select ctid, xid, at, source, old_row, new_row from tenantry_outbox.outbox
      where (xid, at) >= (span.low, span.since) and xid < span.high
      order by xid, at limit least(per_span, total);
    get diagnostics returned = row_count;
    total := total - returned;
    exit when total = 0;
  end loop;
end $$;

-- Rounds and snapshots count only within the same epoch. It is null until a life has begun.
create function tenantry_outbox.epoch() returns text language plpgsql stable as $$
begin
  return (
    select concat_ws('/', life, extract(epoch from pg_postmaster_start_time()),
      (select oid from pg_catalog.pg_database where datname = current_database()))
    from tenantry_outbox.latest);
end $$;

-- The place of the outbox in its history. Each commit so far is relayed once no row waits with an ID
-- up to the highest. The format is the oldest one that a node must know.
create function tenantry_outbox.progress() returns json
language plpgsql stable set enable_seqscan = off set jit = off as $$
begin
  return (
    select json_strip_nulls(json_build_object(
      'format', 3, 'round', round, 'epoch', tenantry_outbox.epoch(),
      'lowest', lowest, 'highest', case when lowest > 0 then upper(tenantry_outbox.ended()) - 1 end))
    from tenantry_outbox.latest,
      (select min(xid) from tenantry_outbox.waiting(1, 1000000)) as w(lowest));
end $$;

-- Waits until no other transaction adds to the counter. A lock on the table would wait for vacuum.
create function tenantry_outbox.take_turn() returns void language plpgsql set lock_timeout = '2s' as $$
begin
  perform pg_advisory_xact_lock(hashtext('tenantry_outbox'), 2);
end $$;

-- Some pages of the outbox, by chance. Calling random() would disturb a writer's setseed().
create function tenantry_outbox.sample(pages int, out low tid, out high tid) language plpgsql as $$
declare
  samples bigint := pg_relation_size('tenantry_outbox.outbox') / 8192 / pages + 1;
  page bigint := abs(hashtext(clock_timestamp()::text)::bigint) % samples * pages;
begin
  low := format('(%s,0)', page);
  high := format('(%s,0)', page + pages);
end $$;

-- Keeps the counter usable and the outbox cheap to poll. Usually it writes nothing.
create function tenantry_outbox.tidy() returns void language plpgsql set jit = off as $$
declare
  index regclass := 'tenantry_outbox.outbox_in_order';
  pages record := tenantry_outbox.sample(32);
  fetched bigint;
begin
  perform tenantry_outbox.cover_skips();

  -- A new life tells the nodes that commits may be gone.
  if not exists (select from tenantry_outbox.latest) then
    perform tenantry_outbox.take_turn();
    with gone as (
      delete from tenantry_outbox.counter where not exists (select from tenantry_outbox.latest)
      returning round)
    insert into tenantry_outbox.counter (round, life, done, prepared)
    select coalesce(max(round) + 1, 0), gen_random_uuid(), '{}', array(
      select transaction from pg_catalog.pg_prepared_xacts where database = current_database())
    from gone having not exists (select from tenantry_outbox.latest);
  end if;

  -- No round would ever take the restored rows whose IDs are done, or are yet to come.
  if exists (
    select from tenantry_outbox.outbox
    where ctid >= pages.low and ctid < pages.high and not xid <@ (select tenantry_outbox.due()))
  then
    perform tenantry_outbox.take_turn();
    delete from tenantry_outbox.outbox where ctid = any(array(
      select ctid from tenantry_outbox.outbox where not xid <@ (select tenantry_outbox.due())
      limit 100000));
  end if;

  -- Only a round moves the position. So without one, each poll would pass the rows of a rollback.
  fetched := pg_stat_get_xact_blocks_fetched(index);
  perform from tenantry_outbox.waiting();
  if not found and pg_stat_get_xact_blocks_fetched(index) - fetched > 16 then
    perform tenantry_outbox.take_turn();
    with moved as (
      insert into tenantry_outbox.counter (round, life, prepared, done)
      select round, life, prepared, tenantry_outbox.ended() - '{[1,1]}' from tenantry_outbox.latest
      where not exists (select from tenantry_outbox.waiting())
      returning round)
    delete from tenantry_outbox.counter where tenants is null
      and (round, xid) = (select round, xid from tenantry_outbox.latest join moved using (round));
  end if;
end $$;

-- The transactions whose rows may wait.
create function tenantry_outbox.due() returns int8multirange language plpgsql stable as $$
begin
  return (
    select tenantry_outbox.ended() - done
      + int8multirange(int8range(coalesce(partial, 1), coalesce(partial, 1) + 1))
    from tenantry_outbox.latest);
end $$;
