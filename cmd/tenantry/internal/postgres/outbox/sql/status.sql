-- The progress, and a version that changes with the outbox's own objects. It also changes if the
-- triggers lose their rights, or a prepared transaction from before a crash ends.
create function tenantry_outbox.status() returns json
language plpgsql set enable_seqscan = off set jit = off set plan_cache_mode = force_generic_plan as $$
declare
  schema regnamespace := 'tenantry_outbox';
  outbox regclass := 'tenantry_outbox.outbox';
  snapshot pg_snapshot := pg_current_snapshot(); -- before the progress
  progress jsonb;
  backlog bigint := 0;
  is_check boolean := current_setting('transaction_read_only');
begin
  if not is_check then
    perform tenantry_outbox.tidy();
  end if;
  progress := tenantry_outbox.progress();
  if progress -> 'lowest' is not null then
    backlog := (select count(*) from tenantry_outbox.waiting(1000, 1000));
  end if;
  return coalesce(progress, case when is_check then jsonb '{"format": 3}' end) || (
    select jsonb_build_object(
      'installed', 4, 'snapshot', snapshot,
      'backlog', case when backlog < 1000 then backlog else greatest(backlog, tenantry_outbox.size()) end,
      'mute', bool_or(is_mute),
      'version', concat_ws('/',
        sum(hashtextextended(concat(objid, '/', writer, is_mute), 0)),
        (select xmin from pg_catalog.pg_namespace where oid = schema),
        (select count(*) from tenantry_outbox.latest, pg_catalog.pg_prepared_xacts as x
          where x.transaction = any(latest.prepared))))
    from pg_catalog.pg_depend left join lateral (
      select xmin, false from pg_catalog.pg_class
      where classid = 'pg_catalog.pg_class'::regclass and oid = objid
      union all
      select xmin, prosecdef and not (has_schema_privilege(proowner, schema, 'usage')
        and has_table_privilege(proowner, outbox, 'insert')
        and has_table_privilege(proowner, outbox, 'select'))
      from pg_catalog.pg_proc where classid = 'pg_catalog.pg_proc'::regclass and oid = objid
      offset 0) as objects(writer, is_mute) on true
    where refclassid = 'pg_catalog.pg_namespace'::regclass and refobjid = schema);
end $$;

-- Has a row for each footprint with a new version. A function keeps its plan, also behind a pooler.
create function tenantry_outbox.outdated(known json) returns setof int language plpgsql stable
set enable_seqscan = off set enable_bitmapscan = on set jit = off
set plan_cache_mode = force_generic_plan as $$
begin
  return query select 1 from json_to_recordset(known) as k(ids oid[], names name[], version numeric)
  where version <> {{version}};
end $$;

-- All that a proof asks, without what cannot have changed since the caller's last survey.
--
-- The same moment means that no transaction has ended, so the last status holds. A moment lasts up
-- to 10 s, because the status also tidies. The same catalog means that no footprint has changed.
create function tenantry_outbox.survey(known json, last_moment text, last_catalog text) returns json
language plpgsql set enable_seqscan = off set enable_bitmapscan = on set jit = off
set plan_cache_mode = force_generic_plan as $$
declare
  clock bigint := extract(epoch from clock_timestamp()) * 1000000; -- before any snapshot
  caller text := concat(known, current_user, current_schemas(false));
  moment text := hashtextextended(
    tenantry_outbox.epoch() || concat(pg_current_snapshot(), caller, clock / 10000000), 0);
  calm text := tenantry_outbox.calm(current_setting('timezone'));
  status json;
  catalog text;
  is_outdated boolean;
begin
  if moment = last_moment then
    return json_build_object('clock', clock, 'calm', calm);
  end if;
  status := tenantry_outbox.status();
  select hashtextextended(concat(caller, {{version}}, array(
    select (oid, xmin) from pg_catalog.pg_namespace where nspname = any(names) order by oid)), 0)
  into catalog from (
    select array(select unnest(ids) from json_to_recordset(known) as k(ids oid[])),
      array(select unnest(names) from json_to_recordset(known) as k(names name[]))
    offset 0) as all_kinds(ids, names);
  if catalog is distinct from last_catalog then
    is_outdated := exists (select from tenantry_outbox.outdated(known));
  end if;
  return json_build_object('clock', clock, 'calm', calm, 'moment', moment, 'status', status,
    'catalog', catalog, 'outdated', is_outdated);
end $$;
