-- The part of the sources that a peek needs. As a constant of its plan, it costs less than a union.
create type tenantry_outbox.place as (id text, kind text, tenant_at int);
create function tenantry_outbox.places() returns tenantry_outbox.place[] language sql immutable as $$
  select array_agg((id, kind, tenant_at)::tenantry_outbox.place) from tenantry_outbox.sources()
$$;

-- The kinds and tenants of the rounds after one.
create function tenantry_outbox.pairs(seen_round bigint, max_pairs int) returns text[]
language plpgsql stable as $$
begin
  return array(select array[kind, tenant] from tenantry_outbox.rounds where round > seen_round limit max_pairs);
end $$;

-- What may have changed after a round, except by the transactions that the caller has seen. Each
-- change is a kind with tenants, and a missing name stands for all. Only a round looks up a tenant.
--
-- One snapshot shows each commit, as a row or in a round, and gives the cursor for the next call. In
-- another epoch, the result is null.
create function tenantry_outbox.news(epoch text, seen_round bigint, seen int8multirange, max_changes int)
returns json language plpgsql stable set enable_seqscan = off set enable_bitmapscan = off set jit = off
set row_security = off set plan_cache_mode = force_generic_plan set lock_timeout = 100 as $$
declare
  ended int8multirange := tenantry_outbox.ended();
begin
  return (
    select json_build_object('round', round, 'seen', ended, 'partial', partial > 0,
      'relayed', case when round > seen_round then tenantry_outbox.pairs(seen_round, max_changes) end,
      'waiting', array(
        select array[kind, left(old_row[tenant_at], 64), left(new_row[tenant_at], 64)]
        from unnest(ended - done - seen) as span, lateral (
          select source, coalesce(old_row, new_row), coalesce(new_row, old_row) from tenantry_outbox.outbox
          where xid >= lower(span) and xid < upper(span) offset 0) as o(source, old_row, new_row),
          unnest(tenantry_outbox.places())
        where tenantry_outbox.concerns(source, id, kind) is true
        limit max_changes))
    from tenantry_outbox.latest
    where round >= seen_round
      and starts_with(epoch, concat(life, '/', extract(epoch from pg_postmaster_start_time()))));
end $$;

-- The same for nodes of 0.5.0, which have no cursor. They name kinds, and tenants in lower case.
create function tenantry_outbox.peek(epoch text, handled bigint, tenants text[], kinds text[])
returns table (tenant text, kind text) language plpgsql stable
set enable_seqscan = off set jit = off set row_security = off
set plan_cache_mode = force_generic_plan set lock_timeout = 100 as $$
declare
  max_rows constant int := 500;
  last_round bigint;
  notes tenantry_outbox.note[];
begin
  select round, array(select tenantry_outbox.waiting(max_rows, max_rows)) into last_round, notes
  from tenantry_outbox.latest where starts_with(epoch, life::text) and round >= handled;
  if not found or cardinality(notes) = max_rows then
    return query select '', '';
    return;
  end if;
  tenants := tenants || text '';
  if last_round > handled then
    return query select r.tenant, r.kind from tenantry_outbox.rounds as r
      where round > handled and r.kind = any(kinds || text '')
        and lower(r.tenant collate "C") = any(peek.tenants);
  end if;
  if cardinality(notes) > 0 then -- only a round looks up a tenant
    return query select name, s.kind
      from tenantry_outbox.sources() as s
      join unnest(notes) as o on tenantry_outbox.concerns(o.source, s.id, s.kind),
      lateral (values (coalesce(old_row, new_row)), (coalesce(new_row, old_row))) as sides(side),
      coalesce(rtrim(side[s.tenant_at]), '') as name
      where s.kind = any(kinds) and lower(name collate "C") = any(peek.tenants);
  end if;
end $$;
