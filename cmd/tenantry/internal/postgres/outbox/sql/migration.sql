{{parts/declare.sql}}
if current_setting('server_version_num')::int < 140000 then
  raise 'Tenantry needs PostgreSQL 14 or later, and this is %; upgrade the server',
    current_setting('server_version');
end if;
if not exists (select from pg_catalog.pg_roles where rolname = {{role}}) then
  raise warning 'the role % does not exist, so it gets no rights; before nodes use this database, '
    'create it with LOGIN and migrate again, or name their role with --role', {{role}};
end if;
{{parts/attempt.sql}}
if to_regnamespace('tenantry_outbox') is null then
  create schema tenantry_outbox;
end if;
rights := '[]';
if to_regclass('tenantry_outbox.grants') is not null then
  select coalesce(jsonb_agg(to_jsonb(g) - 'relation' || jsonb_build_object('id', relation::oid,
    'name', (pg_identify_object('pg_catalog.pg_class'::regclass, relation, 0)).identity)), '[]')
  into rights from tenantry_outbox.grants as g;
end if;
comparisons := null;
if to_regproc('tenantry_outbox.comparisons') is not null then
  select jsonb_agg(c) into comparisons from tenantry_outbox.comparisons() as c;
end if;

-- The views, functions, and types of any earlier migration give way.
foreach step in array array({{parts/drops.sql}}
  where o.type in ('view', 'function', 'procedure', 'type')
    and p.prorettype is distinct from 'trigger'::regtype)
loop
  execute step;
end loop;

{{triggers.sql}}
{{columns.sql}}
{{position.sql}}
{{items.sql}}
{{relay.sql}}
{{times.sql}}
{{rights.sql}}
-- The rights for the queries and expressions of the kinds.
rights := rights || tenantry_outbox.allow({{role}},
  'pg_catalog.pg_namespace', to_regnamespace('tenantry_outbox'), 0);
{{checks}}
subject := null;

{{plans.sql}}

{{comparisons.sql}}
{{trigger functions}}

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
  || array({{parts/drops.sql}}
  where p.prorettype = 'trigger'::regtype
    and p.proname not in (select id from tenantry_outbox.sources()))
  || array({{parts/drops.sql}}
  where o.type = 'table' and o.name in ('outbox', 'counter', 'rounds', 'grants')
    and not exists (select from pg_catalog.pg_attribute where attrelid = objid and attname = 'xid'));
{{parts/lock.sql}}

{{tables.sql}}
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

if exists (select from pg_catalog.pg_roles where rolname = {{role}}) then
  grant select, delete on tenantry_outbox.outbox to {{grantee}};
  grant select, insert, delete on tenantry_outbox.counter to {{grantee}};
  grant select on tenantry_outbox.latest, tenantry_outbox.rounds to {{grantee}};
{{grants for times}}
end if;
-- A new partition needs its trigger's function. The others have only the rights of their caller.
grant execute on all functions in schema tenantry_outbox to public;
{{parts/end.sql}}
