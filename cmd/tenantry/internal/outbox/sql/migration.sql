{{define "up" -}}
-- Tenantry: the outbox tenantry_outbox, format 2, for PostgreSQL 14 or later.
-- Run this as the owner of the tables. It is one statement, which works as a whole or changes
-- nothing. It can run twice, and replaces format 1. It locks the tables last, for a moment.
do {{body (include "up body" .)}};
{{end}}

{{define "up body" -}}
{{template "declare"}}
if current_setting('server_version_num')::int < 140000 then
  raise 'Tenantry needs PostgreSQL 14 or later, and this is %; upgrade the server',
    current_setting('server_version');
end if;
if not exists (select from pg_catalog.pg_roles where rolname = {{literal .Role}}) then
  raise 'the role % does not exist; create it with LOGIN and a password', {{literal .Role}};
end if;
{{template "attempt"}}
if to_regnamespace('tenantry_outbox') is null then
  create schema tenantry_outbox;
end if;
rights := '[]';
if to_regclass('tenantry_outbox.grants') is not null then
  select coalesce(jsonb_agg(to_jsonb(g) - 'relation' || jsonb_build_object('id', relation::oid,
    'name', (pg_identify_object('pg_catalog.pg_class'::regclass, relation, 0)).identity)), '[]')
  into rights from tenantry_outbox.grants as g;
end if;

-- The views, functions, and types of any earlier migration give way.
foreach step in array array({{template "drops"}}
  where o.type in ('view', 'function', 'procedure', 'type')
    and p.prorettype is distinct from 'trigger'::regtype)
loop
  execute step;
end loop;

{{template "triggers.sql" .}}
{{template "position.sql"}}
{{template "relay.sql"}}
{{template "times.sql"}}
{{template "rights.sql"}}
-- The rights for the queries and expressions of the kinds.
rights := rights || tenantry_outbox.allow({{literal .Role}},
  'pg_catalog.pg_namespace', to_regnamespace('tenantry_outbox'), 0);
{{- range .Queries}}
subject := {{literal (printf "%s: kind %s: the query fails: " (base (.Place "postgres.query")) .Name)}};
rights := rights || tenantry_outbox.allow({{literal $.Role}}, {{literal .Query}}, {{selectsAll .Query}});
{{- end}}
{{- range .Sources}}
subject := {{template "subject" .}};
perform tenantry_outbox.verify({{literal .Relation}}, {{array .Entry.Columns}}, '{{.ID}}');
{{- end}}
{{- range .Sources}}
subject := {{template "subject" .}};
rights := rights || tenantry_outbox.allow({{literal $.Role}},
  tenantry_outbox.naming({{.Naming}}, 'null'), {{selectsAll (print .Tenant " " .Key)}});
{{- if .Times}}
rights := rights || tenantry_outbox.allow({{literal $.Role}},
  tenantry_outbox.passing({{.Passing}}), false);
{{- end}}
{{- end}}
subject := null;

-- The triggers, without those that no kind needs anymore. The tables of format 1 go while no writer
-- is in a trigger. Their rows are not needed, because nodes doubt everything after a migration.
steps := array(
  select unnest(tenantry_outbox.attach(relation::regclass, id))
  from (select distinct relation, id from tenantry_outbox.sources() order by 1) as s)
  || array(
  select format('drop trigger if exists %I on %s', tgname, tgrelid::regclass)
  from pg_catalog.pg_trigger join pg_catalog.pg_class as c on c.oid = tgrelid
  where tgparentid = 0 and pg_has_role(relowner, 'usage')
    and tgfoid in (select to_regproc('tenantry_outbox.' || id) from tenantry_outbox.sources())
    and (tgfoid, tgrelid) not in (
      select to_regproc('tenantry_outbox.' || id), tenantry_outbox.family(relation::regclass)
      from tenantry_outbox.sources()))
  || array({{template "drops"}}
  where p.prorettype = 'trigger'::regtype
    and p.proname not in (select id from tenantry_outbox.sources()))
  || array({{template "drops"}}
  where o.type = 'table' and o.name in ('outbox', 'counter', 'rounds', 'grants')
    and not exists (select from pg_catalog.pg_attribute where attrelid = objid and attname = 'xid'));
{{template "lock"}}

{{template "tables.sql"}}
-- The rights that migrations have granted. A view outlasts a crash, and no publication has it. An
-- ID outlasts a new name, and a name outlasts a dump, after which a function has another ID.
execute format($sql$
  create view tenantry_outbox.grants as
  select reader, schema_name,
    case when 'tenantry_outbox.locate'::regproc::oid = %L then id::regclass
    else tenantry_outbox.locate(name) end as relation,
    column_name, column_number, routine
  from jsonb_to_recordset(%L) as g(reader name, schema_name name, id oid, name text,
    column_name name, column_number smallint, routine text)$sql$,
  to_regproc('tenantry_outbox.locate')::oid, rights);

grant select, delete on tenantry_outbox.outbox to {{quote .Role}};
grant select, insert, delete on tenantry_outbox.counter to {{quote .Role}};
grant select on tenantry_outbox.latest, tenantry_outbox.rounds to {{quote .Role}};
{{- if .HasTimes}}
grant insert (source, new_row) on tenantry_outbox.outbox to {{quote .Role}};
grant select, insert, delete on tenantry_outbox.looks to {{quote .Role}};
{{- end}}
-- A new partition needs its trigger's function. The others have only the rights of their caller.
grant execute on all functions in schema tenantry_outbox to public;
{{template "end"}}
{{- end}}

{{define "down" -}}
-- Tenantry: removes the outbox tenantry_outbox in any format, its triggers, and its rights.
-- It can run twice.
do {{body (include "down body" .)}};
{{end}}

{{define "down body" -}}
{{template "declare"}}
{{template "attempt"}}
if to_regclass('tenantry_outbox.grants') is not null then
  for step in
    select format('revoke select %s on %s from %I', '(' || quote_ident(coalesce((
      select attname from pg_catalog.pg_attribute
      where attrelid = relation and (attname = column_name or attnum = column_number)
      order by attname = column_name desc limit 1), column_name)) || ')', relation, reader)
    from tenantry_outbox.grants join pg_catalog.pg_class on pg_class.oid = relation
    union all
    select format('revoke execute on routine %s from %I', to_jsonb(g) ->> 'routine', reader)
    from tenantry_outbox.grants as g where to_jsonb(g) ->> 'routine' is not null
    union all
    select format('revoke usage on schema %I from %I', schema_name, reader)
    from tenantry_outbox.grants where schema_name is not null
  loop
    begin
      execute step;
    exception when undefined_column or undefined_function or undefined_object or invalid_schema_name then
      raise warning 'skipped, because a name is gone: %', step;
    when insufficient_privilege then
      raise warning '% may not take back this right; let its owner run: %', current_user, step;
    end;
  end loop;
end if;
steps := array({{template "drops"}}
  where o.type in ('view', 'function', 'procedure', 'type', 'table')
  order by p.prorettype = 'trigger'::regtype desc nulls last);
{{template "lock"}}
-- The schema stays if this role could not create it again.
if has_database_privilege(current_database(), 'create') and exists (
  select from pg_catalog.pg_namespace where nspname = 'tenantry_outbox' and pg_has_role(nspowner, 'usage'))
then
  drop schema tenantry_outbox cascade;
end if;
{{template "end"}}
{{- end}}

{{define "subject" -}}
{{literal (printf "%s: kind %s, table %s: " (base .Entry.Place) .Kind .Relation)}}
{{- end}}

{{define "drops" -}}
select format('drop %s if exists %s cascade', o.type, o.identity)
  from pg_catalog.pg_depend cross join pg_identify_object(classid, objid, 0) as o
  left join pg_catalog.pg_proc as p on classid = p.tableoid and p.oid = objid
  join pg_catalog.pg_namespace as n on refclassid = n.tableoid and refobjid = n.oid
    and n.nspname = 'tenantry_outbox'
{{- end}}

{{define "declare" -}}
declare
  own_timeout text := current_setting('lock_timeout');
  own_messages text := current_setting('client_min_messages');
  patience int; -- milliseconds
  steps text[]; -- statements that lock tables
  step text;
  busy text[] := '{}'; -- the steps that have failed, the last one first
  deadline timestamptz;
  rights jsonb;
  subject text; -- the part of the file that an error concerns
  advice text;
begin
{{- end}}

{{define "attempt" -}}
-- Writers queue behind a waiting lock. So an attempt waits only for a moment, and then gives up all
-- of its locks. Later ones wait longer, for a table that always has a writer, but end before
-- PostgreSQL looks for a deadlock.
for attempt in 1..35 loop
begin
patience := least(100 + 50 * greatest(0, attempt - 10), 750,
  ceil(750 * extract(epoch from current_setting('deadlock_timeout')::interval)));
perform set_config('lock_timeout', patience::text, true),
  set_config('client_min_messages', 'warning', true);
{{- end}}

{{define "lock" -}}
-- A busy table comes first in the next attempt, so that no other table is locked during its wait.
deadline := clock_timestamp() + (patience + 150) * interval '1 ms';
for step in
  select s from unnest(steps) with ordinality as t(s, n)
  where s is not null order by array_position(busy, s), n
loop
  perform set_config('lock_timeout', greatest(1, least(patience,
    round(1000 * extract(epoch from deadline - clock_timestamp()))))::text, true);
  execute step;
end loop;
{{- end}}

{{define "end" -}}
perform set_config('lock_timeout', own_timeout, true),
  set_config('client_min_messages', own_messages, true);
return;
exception when lock_not_available or deadlock_detected then
  busy := step || busy;
  if attempt % 10 = 1 then
    raise notice 'a table is busy, trying again for up to 30 s';
  end if;
  perform pg_sleep(0.4);
when others then -- a new error has none of the generated SQL
  get stacked diagnostics advice = pg_exception_hint;
  raise using errcode = sqlstate, message = concat(subject, sqlerrm), hint = concat_ws(' ',
    nullif(advice, ''), 'Nothing has changed.',
    case when sqlstate = '42501' then 'Run this as the owner of the tables.'
    when subject is not null then 'Correct the file, and print the migration again.' end);
end;
end loop;
raise 'a long transaction, a backup, or a vacuum holds a lock; run this again later'
  using detail = concat('Nothing has changed. The last step was: ', step);
end
{{- end}}
