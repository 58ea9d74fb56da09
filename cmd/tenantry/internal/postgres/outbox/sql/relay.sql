-- Takes rows out of the outbox as the next round, if one with an ID up to up_to waits.
create function tenantry_outbox.take(up_to bigint, max_rows int, max_keys int) returns json
language plpgsql set enable_seqscan = off set enable_tidscan = on set jit = off
set plan_cache_mode = force_generic_plan as $$
declare
  taken tenantry_outbox.note[];
  ended int8multirange;
  last_row tenantry_outbox.note;
  items record;
  this_round bigint;
begin
  if exists (select from tenantry_outbox.waiting(1, 1000000) where xid <= up_to) then
    perform tenantry_outbox.take_turn();
    with picked as (select * from tenantry_outbox.waiting(max_rows, max_rows)),
    gone as (delete from tenantry_outbox.outbox where ctid = any(array(select place from picked)))
    select array_agg(picked::tenantry_outbox.note), tenantry_outbox.ended() into taken, ended from picked;
  end if;
  if taken is null then
    return tenantry_outbox.progress();
  end if;
  items := tenantry_outbox.items(taken, max_keys);

  last_row := taken[max_rows]; -- null unless more rows may wait
  insert into tenantry_outbox.counter (round, life, prepared, done, partial, since, tenants, kinds)
  select round + 1, life, prepared,
    case when last_row.xid = partial then done
    else done + ended * int8multirange(int8range(1, last_row.xid + 1)) - '{[1,1]}' end,
    last_row.xid, last_row.at, coalesce(pairs.tenants, '{}'), pairs.kinds
  from tenantry_outbox.latest, (
    select array_agg(tenant) as tenants, array_agg(kind) as kinds from (
      select distinct tenant collate "C", kind collate "C"
      from jsonb_to_recordset(items.changes) as c(tenant text, kind text)) as c) as pairs
  returning round into strict this_round;
  delete from tenantry_outbox.counter where round = this_round - 5000;
  perform tenantry_outbox.keep_keys(this_round, items.changes::text);
  perform tenantry_outbox.keep_times(taken, this_round) from tenantry_outbox.times() limit 1;
  return tenantry_outbox.progress()::jsonb || jsonb_build_object(
    'taken', cardinality(taken), 'changes', items.changes, 'problem', items.problem);
end $$;
