-- The tenants and kinds that may have changed after a round, except by the transactions that the
-- caller has seen. The empty name stands for all. One snapshot shows each commit, as a row or in a
-- round, and gives the cursor for the next call. In another epoch, the result is null.
create function tenantry_outbox.news(epoch text, seen_round bigint, seen int8multirange) returns json
language plpgsql stable set enable_seqscan = off set enable_bitmapscan = off set jit = off
set row_security = off set plan_cache_mode = force_generic_plan set lock_timeout = 100 as $$
declare
  ended int8multirange := tenantry_outbox.ended();
  last record;
  unseen int8multirange;
  of_rounds text[];
  of_rows text[];
begin
  select round, life, done, partial into last from tenantry_outbox.latest;
  if not found or last.round < seen_round
    or not starts_with(epoch, concat(last.life, '/', extract(epoch from pg_postmaster_start_time())))
  then
    return null;
  end if;
  if last.round > seen_round then
    of_rounds := array(
      select array[tenant, kind] from tenantry_outbox.rounds where round > seen_round limit 10000);
  end if;
  unseen := ended - last.done - seen;
  if not isempty(unseen) then -- only a round looks up a tenant
    of_rows := array(
      select array[left(coalesce(rtrim(side[s.tenant_at]), ''), 65), s.kind]
      from unnest(unseen) as span, lateral (
        select source, old_row, new_row from tenantry_outbox.outbox
        where xid >= lower(span) and xid < upper(span) offset 0) as o,
      lateral (
        select kind, tenant_at from tenantry_outbox.sources()
        where tenantry_outbox.concerns(o.source, id, kind) offset 0) as s,
      lateral (select coalesce(old_row, new_row) union all select new_row where old_row <> new_row)
        as sides(side)
      limit 500);
  end if;
  if last.partial > 0 or array_length(of_rounds, 1) = 10000 or array_length(of_rows, 1) = 500 then
    return json_build_object('round', last.round, 'seen', ended, 'changed', array[['', '']]);
  end if;
  return json_build_object('round', last.round, 'seen', ended, 'changed', of_rounds || of_rows);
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
