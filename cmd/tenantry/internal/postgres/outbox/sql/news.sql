-- The tenants and kinds of the rounds after one.
create function tenantry_outbox.pairs(seen_round bigint, max_pairs int) returns json
language plpgsql stable as $$
begin
  return to_json(array(
    select array[tenant, kind] from tenantry_outbox.rounds where round > seen_round limit max_pairs));
end $$;

-- The transactions that were open in a snapshot, and have ended since.
create function tenantry_outbox.late(seen pg_snapshot) returns bigint[] language plpgsql stable as $$
begin
  return array(
    select x::text::bigint from pg_snapshot_xip(seen) as x where pg_visible_in_snapshot(x, pg_current_snapshot()));
end $$;

create type tenantry_outbox.news as (
  round bigint, snapshot pg_snapshot, pairs json, source text, old_row json, new_row json);

-- What is new after a round and a snapshot. One snapshot shows each commit, as a row or in a round.
--
-- The first row has the cursor for the next call, and the pairs of the new rounds. In another epoch,
-- it is missing. The others are rows of the outbox, whose values end at the length of a tenant.
--
-- PostgreSQL puts this query into the caller's plan, so the caller must set the rules.
create function tenantry_outbox.news(epoch text, seen_round bigint, seen pg_snapshot, max_pairs int)
returns setof tenantry_outbox.news language sql stable as $$
  select round, pg_current_snapshot(),
    case when round > seen_round then tenantry_outbox.pairs(seen_round, max_pairs) end,
    null::text, null::json, null::json
  from tenantry_outbox.latest
  where round >= seen_round
    and starts_with(epoch, concat(life, '/', extract(epoch from pg_postmaster_start_time())))
  union all
  select null, null, null, source, to_json(old_row::varchar(64)[]), to_json(new_row::varchar(64)[])
  from tenantry_outbox.outbox
  where xid >= pg_snapshot_xmax(seen)::text::bigint
    and xid < pg_snapshot_xmax(pg_current_snapshot())::text::bigint
  union all
  select null, null, null, source, to_json(old_row::varchar(64)[]), to_json(new_row::varchar(64)[])
  from tenantry_outbox.outbox
  where pg_snapshot_xmin(seen) < pg_snapshot_xmax(seen) and xid = any(tenantry_outbox.late(seen))
$$;

-- The same behind a pooler, where only a function keeps its plan.
create function tenantry_outbox.pooled_news(epoch text, seen_round bigint, seen pg_snapshot, max_rows int)
returns setof tenantry_outbox.news language plpgsql stable
set enable_seqscan = off set jit = off set row_security = off
set plan_cache_mode = force_generic_plan set lock_timeout = 100 as $$
begin
  return query select * from tenantry_outbox.news(epoch, seen_round, seen, max_rows) limit max_rows;
end $$;
