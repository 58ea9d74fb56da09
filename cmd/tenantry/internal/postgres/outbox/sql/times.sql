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

-- The first time in a span, for a source and a column. It is the start of the span if the query of
-- passing may fail. Most looks need nothing else, and this function keeps its plans.
execute format($sql$
  create function tenantry_outbox.next_time(text, timestamptz, timestamptz, text) returns timestamptz
  language plpgsql set plan_cache_mode = force_generic_plan as %L$sql$,
  concat('begin', (
    select string_agg(distinct format($sql$
      if $1 = %1$L and $4 = %3$L then
        if pg_typeof(coalesce((select t.%3$I from %2$s as t where false), null))
          in ('timestamptz'::regtype, 'timestamp'::regtype)
        then
          return (select t.%3$I::timestamptz from %2$s as t
            where t.%3$I >= $2 and t.%3$I < $3 order by t.%3$I limit 1);
        end if;
      end if;$sql$, id, relation, name) collate "C", '')
    from tenantry_outbox.sources() join tenantry_outbox.times() using (id) where name is not null),
    ' return $2; exception when syntax_error_or_access_rule_violation then return $2; end'));

-- The values of a column that pass between two looks. A value passes after the delay. After a jump,
-- no single delay tells when, so it is null.
create type tenantry_outbox.span as (name text, low timestamptz, high timestamptz, delay interval);

-- The spans of a source between two times, in any of some zones.
create function tenantry_outbox.spans_of(source text, since timestamptz, until timestamptz, zones text[])
returns tenantry_outbox.span[] language plpgsql as $$
begin
  return array(
    select (name, low, high, case when since - low = until - high then since - low end)::tenantry_outbox.span
    from (
      select name, since as low, until as high from tenantry_outbox.times()
      where id = source and name is not null and column_steps || clock_steps = '{}'
      union
      select name, low, high from tenantry_outbox.times(), unnest(zones) as z,
        tenantry_outbox.spans(column_steps, clock_steps, since, until, z)
      where id = source and column_steps || clock_steps <> '{}') as found);
end $$;

-- The values of a column that no row had at a look, which began after a round. If ends_at_row is
-- set, a row had the value high.
create type tenantry_outbox.lull as (source text, kinds text[], name text, round bigint,
  low timestamptz, high timestamptz, ends_at_row boolean);

-- Keeps the new times of a round. They stay text, so that no value can fail the round.
create function tenantry_outbox.keep_times(taken tenantry_outbox.note[], this_round bigint)
returns void language plpgsql as $$
declare
  previous bigint := (select max(round) from tenantry_outbox.written);
begin
  insert into tenantry_outbox.written (round, source, name, times)
  select this_round, id, name, case when not bool_or(is_unread) then array_agg(distinct value) end
  from tenantry_outbox.sources() join tenantry_outbox.times() using (id, kind), unnest(taken) as o,
    lateral (select new_row[array_position(columns, name)], coalesce(old_row, new_row) is null)
      as noted(value, is_unread)
  where name is not null and (value is not null or is_unread)
    and tenantry_outbox.concerns(o.source, id, kind) is not false
  group by id, name;
  if found then -- the lower end spares the dead rows that a long snapshot keeps
    delete from tenantry_outbox.written where round > previous - 5000 and round <= this_round - 5000;
  end if;
end $$;

-- Whether a row passes in a span, or null if that is unknown. It reads no table of the application,
-- but the lulls of a source, and the times that later rounds have written.
--
-- A round revokes all earlier reads of its rows. So a time does not count if it has passed before its
-- round, or if its row still waits for one.
create function tenantry_outbox.is_due(span tenantry_outbox.span, lulls tenantry_outbox.lull[])
returns boolean language plpgsql stable as $$
declare
  lull tenantry_outbox.lull;
  is_written boolean;
  is_unread boolean;
begin
  select * into lull from unnest(lulls) as l
  where l.name = span.name and span.low between l.low and l.high
    and l.round > (select round - 5000 from tenantry_outbox.latest)
  order by l.high desc;
  if not found then
    return null;
  end if;
  if span.high > lull.high then
    return nullif(lull.ends_at_row, false);
  end if;
  select bool_or(times is null), bool_or(exists (
    select from unnest(times::timestamptz[]) as value
    where value >= greatest(span.low, w.at - span.delay) and value < span.high))
  into is_unread, is_written from tenantry_outbox.written as w
  where w.round > lull.round and w.source = lull.source and w.name = lull.name;
  return case when is_written then true when is_unread then null else false end;
exception when data_exception then -- the column has another type
  return null;
end $$;

-- A name for the present calm, which ends with another zone, or with a round that writes a time.
-- While rounds often do, there is none.
create function tenantry_outbox.calm(session_zone text) returns text language plpgsql as $$
declare
  has_zones boolean := (select bool_or(needs_zone) from tenantry_outbox.times());
  last record;
begin
  if has_zones is null then -- without times, nodes have no right to the table
    return null;
  end if;
  select round, at into last from tenantry_outbox.written order by round desc limit 1;
  if last.at > clock_timestamp() - interval '3 s' then
    return null;
  end if;
  return concat_ws(' ', last.round, session_zone, case when has_zones then tenantry_outbox.default_zones() end);
end $$;

-- Puts the rows into the outbox whose time has passed since the caller's last look, unless another
-- node has done so. Without such rows, it writes nothing. It returns the time of this look, and the
-- kinds that the caller must doubt, because their table has too many such rows or cannot be read, or
-- because a new period has begun. A kind is read in the caller's zone or in UTC, so both count.
-- A doubted kind is also unsure, unless one of its times is known to have passed.
--
-- It returns lulls too, which the caller hands back in the setting tenantry.lulls. They stand in for
-- a locked table. If no time passes in the next 10 s, it names the calm, in which no look is needed.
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
  spans tenantry_outbox.span[];
  span tenantry_outbox.span;
  last_round bigint := (select round from tenantry_outbox.latest); -- before the tables
  calm text := tenantry_outbox.calm(session_zone); -- before the tables
  calm_until timestamptz := this_look + interval '10 s';
  horizon timestamptz;
  next_time timestamptz;
  lulls tenantry_outbox.lull[];
  all_lulls tenantry_outbox.lull[];
  of_span jsonb;
  of_source jsonb;
  of_all jsonb := '[]';
  outcome text;
  is_due boolean;
  passed text[];
  unsure text[];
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
    spans := tenantry_outbox.spans_of(s.id, last_look, this_look, zones);
    of_source := '[]';
    lulls := '{}';
    begin
      if is_late then -- a statement times out only once
        raise lock_not_available;
      end if;
      perform set_config('row_security', (s.kinds && open_kinds)::text, true);
      foreach span in array spans loop
        horizon := span.high + interval '1 h';
        next_time := tenantry_outbox.next_time(s.id, span.low, horizon, span.name);
        if next_time < span.high then
          execute format($sql$
            select coalesce(jsonb_agg(r), '[]')
            from (select $3 as source, at + $5 as at, new_row from (%s) as r limit $4) as r$sql$,
            tenantry_outbox.passing(s.relation, s.columns, array[span.name], '$1', '$2'))
          into of_span using span.low, span.high, s.id, max_rows + 1 - jsonb_array_length(of_source),
            span.delay; -- without one, no node leaves the row out
          of_source := of_source || of_span;
          next_time := tenantry_outbox.next_time(s.id, span.high, horizon, span.name);
        end if;
        lulls := lulls || (s.id, s.kinds, span.name, last_round,
          span.high, coalesce(next_time, horizon), next_time is not null)::tenantry_outbox.lull;
      end loop;
      -- A locked table of a look-up would hold up the round of these rows, and so all kinds.
      if of_source <> '[]' then
        perform set_config('row_security', 'on', true); -- no row is read
        execute (
          select string_agg(tenantry_outbox.naming(relation, columns, tenants, keys, 'null'), ';')
          from tenantry_outbox.sources() where id = s.id);
      end if;
      raise sqlstate 'TN000'; -- gives up the locks on the tables of the application
    exception
      when sqlstate 'TN000' then outcome := 'read';
      when lock_not_available then
        outcome := 'locked';
        set local lock_timeout = 1; -- a migration may hold many tables, and all kinds wait
      when query_canceled or others then
        outcome := 'failed';
        is_late := sqlstate = '57014';
        problem := format('table %s: %s', s.relation, left(sqlerrm, 1000));
    end;

    if outcome <> 'read' then
      lulls := array(
        select l from json_populate_recordset(null::tenantry_outbox.lull,
          nullif(current_setting('tenantry.lulls', true), '')::json) as l
        where l.source = s.id);
      is_due := of_source <> '[]'
        or true = any(select tenantry_outbox.is_due(one, lulls) from unnest(spans) as one);
      if is_due then
        passed := passed || s.kinds;
      elsif is_due is null or outcome = 'failed' then
        unsure := unsure || s.kinds;
      end if;
    elsif jsonb_array_length(of_source) > max_rows then
      passed := passed || s.kinds;
    else
      of_all := of_all || of_source;
    end if;
    all_lulls := all_lulls || lulls;
    continue when calm is null;
    if outcome <> 'read' or exists (
      select from unnest(tenantry_outbox.spans_of(s.id, this_look, calm_until, zones)) as coming
      where not exists (
        select from unnest(lulls) as l
        where l.name = coming.name and l.low <= coming.low and coming.high <= l.high))
    then
      calm := null;
    end if;
  end loop;
  set local lock_timeout = 50;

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

  passed := passed || array(
    select kind from tenantry_outbox.times(), unnest(zones) as z
    where period is not null and tenantry_outbox.begins(period, last_look, this_look, z));
  if last_look is null or exists (
    select from tenantry_outbox.times(), unnest(zones) as z
    where period is not null and tenantry_outbox.begins(period, this_look, calm_until, z))
  then
    calm := null;
  end if;
  return json_strip_nulls(json_build_object(
    'calm', calm, 'calm_until', calm_until,
    'at', this_look, 'doubted', nullif(passed || unsure, '{}'), 'problem', problem, 'lulls', all_lulls,
    'unsure', nullif(array(select unnest(unsure) except select unnest(passed)), '{}'),
    'zone', case when exists (select from tenantry_outbox.times() where needs_zone) then
      json_build_object('name', zone, 'defaults', tenantry_outbox.default_zones()) end));
end $$;
