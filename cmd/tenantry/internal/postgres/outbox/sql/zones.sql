-- These functions set their zone, because AT TIME ZONE takes a name such as CET as a fixed offset.

-- The spans of a column's values that the clock may pass between two times, if a query adds steps to
-- both sides. It computes nothing from the column, so an index serves, and no value overflows.
--
-- A day has 23 or 25 hours when the zone changes its offset, and a local time may then be missing or
-- occur twice. So a step has no inverse. But its length is the same for half an hour or more, and
-- samples find each length that it has nearby. Mostly there is only one.
create function tenantry_outbox.spans(column_steps interval[], clock_steps interval[],
  since timestamptz, until timestamptz, zone text) returns table (low timestamptz, high timestamptz)
language plpgsql set timezone = 'UTC' as $$
declare
  step interval;
  spans tstzrange[];
begin
  if since >= until then
    return;
  end if;
  perform set_config('timezone', zone, true);
  -- Where the length changes, the shifted clock jumps, and passes all values between at once.
  foreach step in array clock_steps loop
    select since + min(length), until + max(length) into since, until
    from tenantry_outbox.lengths(step, since, until) as length;
  end loop;
  spans := array[tstzrange(since, until)];
  for i in reverse cardinality(column_steps)..1 loop
    step := column_steps[i];
    spans := array(
      select distinct tstzrange(lower(s) - length, upper(s) - length)
      from unnest(spans) as s, tenantry_outbox.lengths(step,
        lower(s) - step - interval '3 h', upper(s) - step + interval '3 h') as length);
  end loop;
  return query select lower(s), upper(s) from unnest(spans) as s;
end $$;

-- The times that a step takes, in seconds, from samples of a span.
create function tenantry_outbox.lengths(step interval, since timestamptz, until timestamptz)
returns setof interval language sql stable as $$
  select extract(epoch from at + step - at) * interval '1 s'
  from (select generate_series(since, until, interval '15 min') union all select until) as samples(at)
$$;

-- Whether a period begins between two times. If midnight occurs twice, the date changes at the first,
-- and the clock passes that date at the second.
create function tenantry_outbox.begins(period text, since timestamptz, until timestamptz, zone text)
returns boolean language plpgsql strict set timezone = 'UTC' as $$
begin
  perform set_config('timezone', zone, true);
  return date_trunc(period, since) <> date_trunc(period, until)
    or date_trunc(period, until) between since and until;
end $$;

-- The zones that the caller's role and database give to new sessions.
create function tenantry_outbox.default_zones() returns text language plpgsql stable as $$
begin
  return (
    select string_agg(concat_ws(' ', setrole, setdatabase, setting), ' ' order by setrole, setdatabase)
    from pg_catalog.pg_db_role_setting, unnest(setconfig) as setting
    where setting ilike 'timezone=%' and setrole in (0, to_regrole(quote_ident(session_user))::oid)
      and setdatabase in (0, (select oid from pg_catalog.pg_database where datname = current_database())));
end $$;
