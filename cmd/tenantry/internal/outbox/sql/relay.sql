-- The progress, and a version that changes with the outbox's own objects. It also changes if the
-- triggers lose their rights, or a prepared transaction from before a crash ends.
create function tenantry_outbox.status() returns json
language plpgsql set enable_seqscan = off set jit = off as $$
declare
  schema regnamespace := 'tenantry_outbox';
  outbox regclass := 'tenantry_outbox.outbox';
  backlog bigint;
  is_check boolean := current_setting('transaction_read_only');
begin
  if not is_check then
    perform tenantry_outbox.tidy();
  end if;
  backlog := (select count(*) from tenantry_outbox.waiting(1000, 1000));
  return coalesce(tenantry_outbox.progress()::jsonb, case when is_check then jsonb '{"format": 2}' end) || (
    select jsonb_build_object(
      'backlog', case when backlog < 1000 then backlog else greatest(backlog, tenantry_outbox.size()) end,
      'mute', bool_or(is_mute),
      'version', concat_ws('/',
        sum(hashtextextended(concat(objid, '/', c.xmin, p.xmin, is_mute), 0)),
        (select xmin from pg_catalog.pg_namespace where oid = schema),
        (select count(*) from tenantry_outbox.latest, pg_catalog.pg_prepared_xacts as x
          where x.transaction = any(latest.prepared))))
    from pg_catalog.pg_depend
    left join pg_catalog.pg_class as c on classid = c.tableoid and c.oid = objid
    left join pg_catalog.pg_proc as p on classid = p.tableoid and p.oid = objid,
    lateral (
      select prosecdef and not (has_schema_privilege(proowner, schema, 'usage')
        and has_table_privilege(proowner, outbox, 'insert')
        and has_table_privilege(proowner, outbox, 'select'))) as rights(is_mute)
    where refclassid = 'pg_catalog.pg_namespace'::regclass and refobjid = schema);
end $$;

-- The query for the items of changed rows. The input is SQL for a JSON array of rows. Tenants and
-- keys are queries, whose rows may be many. Beyond its bounds, it names whole kinds, or all tenants.
create function tenantry_outbox.naming(relation text, columns text[], tenants text, keys text,
  input text) returns text
language plpgsql stable as $$
declare
  typed text := (
    select string_agg(format('("#row" ->> %s)::%s as %I', n - 1, format_type(atttypid, -1), name), ', ')
    from unnest(columns) with ordinality as c(name, n)
    join pg_catalog.pg_attribute on attrelid = tenantry_outbox.locate(relation) and attname = name);
begin
  return format($sql$
    with "#names" as materialized (
      select "#tenant" as tenant, case when cardinality("#keys") between 1 and 100 then "#keys" end as keys,
        cardinality("#tenants") > 100000 as is_cut
      from jsonb_array_elements(%s) as "#rows"("#row"),
        lateral (select %s) as changed,
        lateral (select array(%s limit 101), array(%s limit 100001) offset 0) as "#found"("#keys", "#tenants"),
        lateral (select distinct unnest("#tenants") collate "C") as "#each"("#tenant")
      limit 10001),
    "#all"(has_tenants, has_keys) as (
      select count(*) <= 10000 and not bool_or(is_cut), sum(cardinality(keys)) <= 10000 from "#names")
    select distinct tenant, key collate "C" as key
    from "#names", "#all", unnest(coalesce(case when has_keys then keys end, '{null}')) as key
    where has_tenants and tenant ~ %L and octet_length(tenant) <= 64
    union all select '', null from "#all" where not has_tenants$sql$,
    input, typed, coalesce(keys, 'select null::text'), coalesce(tenants, $sql$select ''::text$sql$),
    case when tenants is null then '' else '^[A-Za-z0-9._-]+$' end);
end $$;

-- Returns the items of some rows. If it cannot name an item, it names more: the kind of a tenant,
-- the kind, or everything. So no row can stop the relay. Row security is an error, except for the
-- kinds in the setting tenantry.open_kinds, whose policies the node has checked.
create function tenantry_outbox.items(taken tenantry_outbox.note[], max_keys int,
  out changes jsonb, out problem text)
language plpgsql set enable_seqscan = off set jit = off set row_security = off as $$
declare
  -- The text of another encoding may have no form in UTF-8, and would fail the whole result.
  unsafe text := case when getdatabaseencoding() <> 'UTF8' then '[^ -~]' end;
  open_kinds text[] := string_to_array(concat(current_setting('tenantry.open_kinds', true)), ' ');
  s record;
  changed jsonb;
  named jsonb;
  is_late boolean := false;
begin
  changes := '[]';
  if exists (
    select from unnest(taken) as o
    where o.source is null or o.source not in (select id from tenantry_outbox.sources()))
  then
    changes := '[{"tenant": "", "kind": ""}]';
  end if;
  for s in
    select * from tenantry_outbox.sources() where id in (select source from unnest(taken))
  loop
    named := jsonb_build_array(jsonb_build_object('tenant', '', 'kind', s.kind));
    begin
      if is_late then
        raise 'an expression is too slow; give its look-up an index';
      end if;
      if exists (
        select from unnest(taken) where source = s.id and old_row is null and new_row is null)
      then
        raise 'the trigger cannot read its columns; run the migration again';
      end if;
      select jsonb_agg(distinct to_jsonb(r)) into changed
      from unnest(taken) as o, lateral (values (o.old_row), (o.new_row)) as sides(r)
      where o.source = s.id and r is not null;
      perform set_config('row_security', (s.kind = any(open_kinds))::text, true);
      execute format($sql$
        select jsonb_agg(jsonb_build_object('tenant', tenant, 'kind', $2, 'keys', keys)) from (
          select tenant, case when count(*) <= $3
            and bool_and((octet_length(key) <= 1024 and ($4 is null or key !~ $4)) is true)
            then array_agg(left(key, 1024)) end as keys
          from (%s) as items group by tenant) as tenants$sql$,
        tenantry_outbox.naming(s.relation, s.columns, s.tenants, s.keys, '$1'))
      into named using changed, s.kind, max_keys, unsafe;
      raise sqlstate 'TN000'; -- gives up the locks on the tables of the application
    exception
      when sqlstate 'TN000' then null;
      when lock_not_available then raise;
      when query_canceled or assert_failure or others then
        if sqlstate = '57014' and cardinality(taken) > 1 then
          raise; -- the node tries fewer rows
        end if;
        is_late := is_late or sqlstate = '57014';
        problem := format('kind %s, table %s: %s', s.kind, s.relation,
          case when sqlstate like '22%' then 'a value does not fit (SQLSTATE ' || sqlstate || ')'
          else left(sqlerrm, 1000) end);
        problem := coalesce(regexp_replace(problem collate "C", unsafe, '_', 'g'), problem);
    end;
    changes := changes || coalesce(named, '[]');
  end loop;
end $$;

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
  return tenantry_outbox.progress()::jsonb || jsonb_build_object(
    'taken', cardinality(taken), 'changes', items.changes, 'problem', items.problem);
end $$;
