-- The times of the sources. Each has a period, or the name of a column with the intervals that the
-- query adds to it and to the clock.
create function tenantry_outbox.times() returns table (id text, kind text, name text,
  column_steps interval[], clock_steps interval[], period text, needs_zone boolean)
language sql immutable as {{times}};

{{zones.sql}}

-- The query for the rows of a source that have one of some times in a span, whose ends are SQL. A
-- time that equals the end has not passed yet: "ends_at >= now()" still holds.
create function tenantry_outbox.passing(relation text, columns text[], times text[], since text,
  until text) returns text
language plpgsql stable as $$
declare
  root regclass := relation;
  wrong text := (
    select min(name) from unnest(times) as name
    where not exists (
      select from pg_catalog.pg_attribute join pg_catalog.pg_type as t on t.oid = atttypid
      where attrelid = root and attname = name::name -- a domain has the output of its base type
        and typoutput in ('timestamptz_out'::regproc, 'timestamp_out'::regproc)));
  noted text := (
    select string_agg(format('case when num_nulls(%1$I) = 0 then format(%2$L, %1$I) end', name, '%s'),
      ', ' order by n)
    from unnest(columns) with ordinality as c(name, n));
begin
  if wrong is not null then
    raise 'table % has no column % of the type timestamptz or timestamp; correct times in postgres.tables',
      root, quote_ident(wrong) using hint = 'A name with capitals needs two pairs of quotes: ''"endsAt"''.';
  end if;
  return (
    select string_agg(format(
      'select %1$I::timestamptz as at, array[%2$s]::text[] as new_row from %3$s '
      'where %1$I >= %4$s and %1$I < %5$s', name, noted, root, since, until), ' union all ')
    from unnest(times) as name);
end $$;

-- Whether the query of passing may return a row or fail, for a source, a span, and a column. Most
-- looks find nothing, and this function keeps its plans.
execute format($sql$
  create function tenantry_outbox.may_pass(text, timestamptz, timestamptz, text) returns boolean
  language plpgsql set plan_cache_mode = force_generic_plan as %L$sql$,
  concat('begin', (
    select string_agg(distinct format($sql$
      if $1 = %1$L and $4 = %3$L then
        if exists (select from %2$s as t where t.%3$I >= $2 and t.%3$I < $3)
          or pg_typeof(coalesce((select t.%3$I from %2$s as t where false), null))
            not in ('timestamptz'::regtype, 'timestamp'::regtype)
        then
          return true;
        end if;
      end if;$sql$, id, relation, name), '')
    from tenantry_outbox.sources() join tenantry_outbox.times() using (id) where name is not null),
    ' return false; exception when syntax_error_or_access_rule_violation then return true; end'));

-- Puts the rows into the outbox whose time has passed since the caller's last look, unless another
-- node has done so. Without such rows, it writes nothing. It returns the time of this look, and the
-- kinds that the caller must doubt, because their table has too many such rows or cannot be read, or
-- because a new period has begun. A kind is read in the caller's zone or in UTC, so both count.
--
-- The clock is read before the tables. So a row that a look cannot see commits after its time, and
-- its trigger reports it. Row security is as in the function items.
create function tenantry_outbox.look(last_look timestamptz, max_rows int,
  session_zone text default current_setting('timezone')) returns json
language plpgsql set timezone = 'UTC' set datestyle = iso set lock_timeout = 50
set enable_seqscan = off set jit = off set row_security = off
set plan_cache_mode = force_generic_plan as $$
declare
  this_look timestamptz := clock_timestamp();
  open_kinds text[] := string_to_array(concat(current_setting('tenantry.open_kinds', true)), ' ');
  -- PostgreSQL refuses its own name for an offset with seconds.
  zone text := regexp_replace(session_zone, '^<([+-][0-9]+:..:..)>[-+:0-9]+$', E'interval ''\\1''');
  zones text[] := array(select zone union select 'UTC');
  s record;
  span record;
  of_span jsonb;
  of_source jsonb;
  of_all jsonb := '[]';
  doubted text[];
  problem text;
  is_late boolean := false;
begin
  -- After the clock has stepped back, these times will pass again.
  delete from tenantry_outbox.looks where until > (select clock_timestamp());
  for s in
    select id, relation, columns, array_agg(distinct kind) as kinds
    from tenantry_outbox.sources() join tenantry_outbox.times() using (id, kind)
    where last_look is not null and name is not null group by id, relation, columns
  loop
    of_source := null;
    begin
      if doubted is not null then -- a migration may hold many tables, and all kinds wait
        set local lock_timeout = 1;
      end if;
      if not is_late then -- a statement times out only once
        perform set_config('row_security', (s.kinds && open_kinds)::text, true);
        of_source := '[]';
        for span in
          select name, last_look as low, this_look as high from tenantry_outbox.times()
          where id = s.id and name is not null and column_steps || clock_steps = '{}'
          union
          select name, low, high from tenantry_outbox.times(), unnest(zones) as z,
            tenantry_outbox.spans(column_steps, clock_steps, last_look, this_look, z)
          where id = s.id and column_steps || clock_steps <> '{}'
        loop
          continue when not tenantry_outbox.may_pass(s.id, span.low, span.high, span.name);
          execute format($sql$
            select coalesce(jsonb_agg(r), '[]')
            from (select $3 as source, at + $5 as at, new_row from (%s) as r limit $4) as r$sql$,
            tenantry_outbox.passing(s.relation, s.columns, array[span.name], '$1', '$2'))
          into of_span using span.low, span.high, s.id, max_rows + 1 - jsonb_array_length(of_source),
            -- After a jump, no single delay tells when a row has passed, so no node leaves it out.
            case when last_look - span.low = this_look - span.high then last_look - span.low end;
          of_source := of_source || of_span;
        end loop;
      end if;
      -- A locked table of a look-up would hold up the round of these rows, and so all kinds.
      if of_source <> '[]' then
        perform set_config('row_security', 'on', true); -- no row is read
        execute (
          select string_agg(tenantry_outbox.naming(relation, columns, tenants, keys, 'null'), ';')
          from tenantry_outbox.sources() where id = s.id);
      end if;
      raise sqlstate 'TN000'; -- gives up the locks on the tables of the application
    exception
      when sqlstate 'TN000' then null;
      when lock_not_available then of_source := null;
      when query_canceled or others then
        of_source := null;
        is_late := sqlstate = '57014';
        problem := format('table %s: %s', s.relation, left(sqlerrm, 1000));
    end;
    if jsonb_array_length(of_source) <= max_rows then
      of_all := of_all || of_source;
    else
      doubted := doubted || s.kinds;
    end if;
  end loop;

  if of_all <> '[]' then
    perform tenantry_outbox.take_turn();
    with noted as (
      insert into tenantry_outbox.outbox (source, new_row)
      select source, new_row from jsonb_to_recordset(of_all) as r(source text, at timestamptz, new_row text[])
      where not exists (
        select from tenantry_outbox.looks as l
        where l.until > last_look and l.source = r.source || zone
          and r.at >= l.since and r.at < l.until)
      returning source),
    -- The lower end spares the dead rows that a long snapshot keeps.
    forgotten as (
      delete from tenantry_outbox.looks where until < this_look - interval '10 s'
        and until >= (select max(until) - interval '1 min' from tenantry_outbox.looks))
    insert into tenantry_outbox.looks select distinct source || zone, last_look, this_look from noted;
  end if;

  doubted := doubted || array(
    select kind from tenantry_outbox.times(), unnest(zones) as z
    where period is not null and tenantry_outbox.begins(period, last_look, this_look, z));
  return json_strip_nulls(json_build_object(
    'at', this_look, 'doubted', nullif(doubted, '{}'), 'problem', problem,
    'zone', case when exists (select from tenantry_outbox.times() where needs_zone) then
      json_build_object('name', zone, 'defaults', tenantry_outbox.default_zones()) end));
end $$;
