-- The query for the items of changed rows. The input is SQL for a JSON array of rows. Tenants and
-- keys are queries, whose rows may be many. Beyond its bounds, it names whole kinds, or all tenants.
create function tenantry_outbox.naming(relation text, columns text[], tenants text, keys text,
  input text, null_is_all boolean default false) returns text
language plpgsql stable as $$
declare
  root regclass := tenantry_outbox.locate(relation);
  typed text := (
    select string_agg(format('("#row" ->> %s)::%s as %I',
      n - 1, format_type(atttypid, -1), name), ', ' order by n)
    from unnest(columns) with ordinality as c(name, n)
    join pg_catalog.pg_attribute on attrelid = root and attname = name::name);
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
    select distinct coalesce(tenant, '') as tenant, key collate "C" as key
    from "#names", "#all", unnest(coalesce(case when has_keys then keys end, '{null}')) as key
    where has_tenants and coalesce(tenant ~ %L and octet_length(tenant) <= 64, %L)
    union all select '', null from "#all" where not has_tenants$sql$,
    input, typed, coalesce(keys, 'select null::text'), coalesce(tenants, $sql$select ''::text$sql$),
    case when tenants is null then '' else '^[A-Za-z0-9._-]+$' end, null_is_all);
end $$;

-- The query for the changes that a query for items amounts to. $2 is the kind. A tenant has no keys
-- if they are more than $3, or if one matches $4.
--
-- The constant for the table ends a kept plan whenever the table is altered, and takes no lock. So no
-- plan outlasts a type whose name another one takes.
create function tenantry_outbox.summing(relation text, naming text) returns text language plpgsql stable as $$
begin
  return format($sql$
    select jsonb_agg(jsonb_build_object('tenant', tenant, 'kind', $2, 'keys', keys)) from (
      select %L::regclass, tenant, case when count(*) <= $3
        and bool_and((octet_length(key) <= 1024 and ($4 is null or key !~ $4)) is true)
        then array_agg(left(key, 1024)) end as keys
      from (%s) as items group by tenant) as tenants$sql$,
    (select relation from pg_catalog.pg_class
      where oid = tenantry_outbox.locate(relation) and has_schema_privilege(relnamespace, 'usage')),
    naming);
end $$;

-- Whether a row of the outbox concerns a kind. Its source is the ID of a trigger's function, followed
-- by the kinds whose columns an update has left alone.
create function tenantry_outbox.concerns(source text, id text, kind text) returns boolean
language sql immutable as $$
  select split_part(source, ' ', 1) = id and strpos(source || ' ', ' ' || kind || ' ') = 0
$$;

-- Returns the items of some rows. If it cannot name an item, it names more: the kind of a tenant,
-- the kind, or everything. So no row can stop the relay. Row security is an error, except for the
-- kinds in the setting tenantry.open_kinds, whose policies the node has checked.
create function tenantry_outbox.items(taken tenantry_outbox.note[], max_keys int,
  out changes jsonb, out problem text)
language plpgsql set enable_seqscan = off set jit = off set row_security = off
set plan_cache_mode = force_generic_plan as $$
declare
  -- The text of another encoding may have no form in UTF-8, and would fail the whole result.
  unsafe text := case when getdatabaseencoding() <> 'UTF8' then '[^ -~]' end;
  open_kinds text[] := string_to_array(concat(current_setting('tenantry.open_kinds', true)), ' ');
  s record;
  named jsonb;
  is_late boolean := false;
begin
  changes := '[]';
  if exists (
    select from unnest(taken) as o
    where o.source is null or split_part(o.source, ' ', 1) not in (select id from tenantry_outbox.sources()))
  then
    changes := '[{"tenant": "", "kind": ""}]';
  end if;
  for s in
    select * from tenantry_outbox.sources(), lateral (
      select jsonb_agg(distinct r collate "C") filter (where r is not null) as changed,
        bool_or(o.old_row is null and o.new_row is null) as is_unread
      from unnest(taken) as o, lateral (values (o.old_row), (o.new_row)) as sides(r)
      where tenantry_outbox.concerns(o.source, id, kind) having count(*) > 0) as noted
  loop
    named := jsonb_build_array(jsonb_build_object('tenant', '', 'kind', s.kind));
    begin
      if is_late then
        raise 'an expression is too slow; give its look-up an index';
      end if;
      if s.is_unread then
        raise 'the trigger cannot read its columns; run "tenantry postgres apply"';
      end if;
      perform set_config('row_security', (s.kind = any(open_kinds))::text, true);
      named := tenantry_outbox.run(s.changed, s.kind, max_keys, unsafe, tenantry_outbox.summing(s.relation,
        tenantry_outbox.naming(s.relation, s.columns, s.tenants, s.keys, '$1', s.null_is_all)));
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
