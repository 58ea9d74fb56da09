-- Serves a node during the migration from format 3, until its next proof gives it a cursor. It
-- returns the kinds of some tenants that may have changed since a round. Tenants are in lower case,
-- and the empty name stands for all.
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
