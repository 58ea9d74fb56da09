-- Grants one right that a role lacks: to use a schema, to read a table or a column, or to run a
-- function. Returns its row for the view grants, in an array.
create function tenantry_outbox.allow(reader name, class regclass, id oid, column_number int)
returns jsonb language plpgsql as $$
declare
  name text := (pg_identify_object(class, id, 0)).identity;
  column_name name := (
    select attname from pg_catalog.pg_attribute where attrelid = id and attnum = column_number);
  statement text;
  granted jsonb;
begin
  if not exists (select from pg_catalog.pg_roles where rolname = reader) then
    return '[]';
  end if;
  for is_granted in 0..1 loop
    if (case class
      when 'pg_catalog.pg_namespace'::regclass then has_schema_privilege(reader, id, 'usage')
      when 'pg_catalog.pg_proc'::regclass then has_function_privilege(reader, id, 'execute')
      else coalesce(has_column_privilege(reader, id, column_name, 'select'),
        has_table_privilege(reader, id, 'select')) end)
    then
      return coalesce(granted, '[]');
    end if;
    exit when is_granted = 1;
    case class
    when 'pg_catalog.pg_namespace'::regclass then
      statement := format('grant usage on schema %s to %I', name, reader);
      granted := jsonb_build_object('schema_name', (parse_ident(name))[1]);
    when 'pg_catalog.pg_proc'::regclass then
      statement := format('grant execute on routine %s to %I', name, reader);
      granted := jsonb_build_object('routine', name);
    else
      statement := format('grant select %s on %s to %I', '(' || quote_ident(column_name) || ')',
        name, reader);
      granted := jsonb_build_object('name', name, 'id', id, 'column_name', column_name,
        'column_number', nullif(column_number, 0));
    end case;
    granted := jsonb_build_array(granted || jsonb_build_object('reader', reader));
    begin
      execute statement;
    exception when insufficient_privilege then null;
    end;
  end loop;
  raise warning '% may not pass on this right; let its owner run: %', current_user, statement;
  return '[]';
end $$;

-- Lets a role run a query. It may read only the query's columns, unless that takes whole rows.
create function tenantry_outbox.allow(reader name, query text, whole_rows boolean) returns jsonb
language plpgsql as $$
declare
  needs jsonb;
  need record;
  granted jsonb := '[]';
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
  for need in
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
    select * from needed order by class desc -- a schema comes before its objects
  loop
    granted := granted || tenantry_outbox.allow(reader, need.class, need.id, need.column_number);
  end loop;
  return granted;
end $$;
