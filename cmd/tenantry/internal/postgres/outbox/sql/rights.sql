-- Whether a role has a right: to use a schema, to run a function, or to read a column or a table.
create function tenantry_outbox.has_right(reader name, entry jsonb) returns boolean language sql as $$
  select case
    when entry -> 'schema_name' is not null then has_schema_privilege(reader, id, 'usage')
    when entry -> 'routine' is not null then has_function_privilege(reader, id, 'execute')
    when entry -> 'column_name' is not null then has_column_privilege(reader, id, entry ->> 'column_name', 'select')
    else has_table_privilege(reader, id, 'select') end
  from cast(entry ->> 'id' as oid) as id
$$;

-- The rights that a role needs for a query: only for its columns, unless it takes whole rows.
create function tenantry_outbox.rights_for(reader name, query text, whole_rows boolean) returns jsonb[]
language plpgsql as $$
declare
  needs jsonb;
begin
  begin
    execute format('create view tenantry_outbox.probe as select from (%s) as probe', query);
    -- Behind a view, the role needs the functions. It needs the tables only for security_invoker.
    with recursive rule(oid, is_named, is_invoker) as (
      select oid, true, true from pg_catalog.pg_rewrite
      where ev_class = to_regclass('tenantry_outbox.probe')
      union
      select r.oid, false, exists (
        select from pg_options_to_table(c.reloptions)
        where case when option_name = 'security_invoker' then option_value::boolean end)
      from rule
      join pg_catalog.pg_depend on classid = 'pg_catalog.pg_rewrite'::regclass and objid = rule.oid
      join pg_catalog.pg_class as c on refclassid = c.tableoid and c.oid = refobjid and relkind = 'v'
      join pg_catalog.pg_rewrite as r on ev_class = c.oid and ev_type = '1' and r.oid <> rule.oid)
    select jsonb_agg(distinct to_jsonb(n)) into needs
    from rule
    join pg_catalog.pg_rewrite as r on r.oid = rule.oid
    join pg_catalog.pg_depend on classid = r.tableoid and objid = r.oid and refobjid <> ev_class,
    lateral (
      select tableoid, oid, 0 from pg_catalog.pg_namespace
      where is_named and quote_ident(nspname) = (pg_identify_object(refclassid, refobjid, 0)).schema
      union all
      select tableoid, oid,
        case when whole_rows or ev_action::text like '%:varattno 0 %' then 0 else refobjsubid end
      from pg_catalog.pg_class
      where is_invoker and refclassid = tableoid and oid = refobjid
        and relkind in ('r', 'p', 'v', 'm', 'f')
      union all
      select refclassid, refobjid, 0 where refclassid = 'pg_catalog.pg_proc'::regclass
      union all
      select 'pg_catalog.pg_proc'::regclass, oprcode, 0 from pg_catalog.pg_operator
      where refclassid = tableoid and oid = refobjid) as n(class, id, column_number);
    raise sqlstate 'TN000'; -- removes the view, and gives up its locks
  exception when sqlstate 'TN000' then null;
  end;
  return array(
    -- A function calls others with the rights of its caller. Only its text may show which.
    with recursive needed as (
      select * from jsonb_to_recordset(needs) as n(class oid, id oid, column_number int)
      union
      select f.tableoid, called.oid, 0 from needed
      join pg_catalog.pg_proc as f on class = f.tableoid and f.oid = id and not prosecdef,
      lateral (
        select refobjid from pg_catalog.pg_depend
        where classid = f.tableoid and objid = f.oid and refclassid = classid
        union all
        select p.oid from regexp_matches(f.prosrc, '([[:alnum:]_]+)"*[[:space:]]*[(]', 'g') as m
        join pg_catalog.pg_proc as p on p.proname in (m[1]::name, lower(m[1])::name)
        where p.oid >= 16384 and (pg_function_is_visible(p.oid)
          or position(p.pronamespace::regnamespace::text in f.prosrc) > 0)) as called(oid))
    select jsonb_strip_nulls(jsonb_build_object('reader', reader, 'id', id) || case class
      when 'pg_catalog.pg_namespace'::regclass then jsonb_build_object('schema_name', (parse_ident(identity))[1])
      when 'pg_catalog.pg_proc'::regclass then jsonb_build_object('routine', identity)
      else jsonb_build_object('name', identity, 'column_name', attname) end)
    from needed cross join pg_identify_object(class, id, 0)
    left join pg_catalog.pg_attribute on attrelid = id and attnum = column_number);
end $$;
