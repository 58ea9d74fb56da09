{{parts/declare.sql}}
  is_apply constant boolean := {{is apply}}; -- "tenantry postgres apply" leaves alone what is in order
  prunes constant boolean := {{prunes}};
  has_role constant boolean := exists (select from pg_catalog.pg_roles where rolname = {{role}});
  is_intact boolean; -- the outbox's own objects can stay
  readers regrole[]; -- the roles of all nodes
  wanted jsonb[]; -- the rights that the kinds need
  comparisons jsonb;
  stray record; -- a table whose trigger no kind needs
  leftovers text[]; -- what only earlier files need
begin
if current_setting('server_version_num')::int < 140000 then
  raise 'Tenantry needs PostgreSQL 14 or later, and this is %; upgrade the server',
    current_setting('server_version');
end if;
if not has_role then
  raise warning 'the role % does not exist, so it gets no privileges; before nodes use this database, '
    'create it with LOGIN and run "tenantry postgres apply", or name their role with --role', {{role}};
end if;
{{parts/attempt.sql}}
if keeper is null then
  create schema tenantry_outbox;
  keeper := to_regnamespace('tenantry_outbox');
end if;
leftovers := '{}';
readers := array(
  select oid from pg_catalog.pg_roles where rolname = {{role}} or oid in (
    select grantee from pg_catalog.pg_class, aclexplode(relacl)
    where oid = to_regclass('tenantry_outbox.outbox') -- an owner or a default privilege has more
    group by grantee having array_agg(privilege_type order by privilege_type) = '{DELETE,SELECT}')
  order by rolname);
rights := rights || array( -- format 1 has granted these without a record
  select jsonb_build_object('reader', pg_get_userbyid(r), 'schema_name', 'tenantry_outbox')
  from unnest(readers) as r);
comparisons := null;
if to_regproc('tenantry_outbox.comparisons') is not null then
  select jsonb_agg(c) into comparisons from tenantry_outbox.comparisons() as c;
elsif {{notes each update}} then -- an older format, which does not say what its nodes need
  select jsonb_agg(s) into comparisons from (select distinct kind, relation from tenantry_outbox.sources()) as s;
end if;

-- The seal is a hash of this SQL's code, and of the objects that are really there.
is_intact := false;
if is_apply and to_regproc('tenantry_outbox.installation') is not null then
  is_intact := (tenantry_outbox.installation()).seal is not distinct from {{parts/seal.sql}};
end if;

if not is_intact then
-- The views, functions, and types of any earlier migration give way.
foreach step in array array({{parts/drops.sql}}
  where o.type in ('view', 'function', 'procedure', 'type')
    and p.prorettype is distinct from 'trigger'::regtype)
loop
  execute step;
end loop;

{{functions.sql}}
changes := changes || text 'installed the outbox tenantry_outbox, format {{format}}';
end if;

-- The rights for the queries and expressions of the kinds.
wanted := array[jsonb_build_object('reader', {{role}}, 'schema_name', 'tenantry_outbox', 'id', keeper::oid)];
{{checks}}
subject := null;

{{grants.sql}}

{{plans.sql}}

{{comparisons.sql}}
{{trigger functions}}

-- The tables that gain or lose a trigger.
select array_agg(m), changes || array_agg(distinct 'installed the trigger of table ' || relation)
into targets, changes
from tenantry_outbox.sources(), tenantry_outbox.family(relation::regclass) as m
where not tenantry_outbox.is_logged(m, id, unowned);
for stray in
  select distinct tgrelid::regclass as id, relname::text
  from pg_catalog.pg_trigger join pg_catalog.pg_proc as p on p.oid = tgfoid
  join pg_catalog.pg_class as c on c.oid = tgrelid
  where pronamespace = keeper and tgparentid = 0 and pg_has_role(relowner, 'usage')
    and tgrelid not in (select tenantry_outbox.family(relation::regclass) from tenantry_outbox.sources())
loop
  if is_apply and not prunes
    and array[stray.relname] in (select parse_ident(relation) from tenantry_outbox.sources())
  then
    raise 'the outbox follows table %, but this search_path finds another table of that name; give '
      'these nodes their own origin.postgres.outbox, or move the trigger with --prune', stray.id;
  end if;
  changes := changes || ('removed the trigger of table ' || stray.id);
end loop;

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

if not is_intact then
{{tables.sql}}
end if;
{{access.sql}}
{{parts/record.sql}}
{{backups.sql}}

-- This also gives the outbox a new version, so nodes inspect it and doubt everything.
if changes <> '{}' then
  execute format('create or replace function tenantry_outbox.installation(out format int, out seal text) '
    'language sql stable as %L', format('values ({{format}}, %L)', {{parts/seal.sql}}));
  -- A new partition needs its trigger's function. The others have only the rights of their caller.
  grant execute on all functions in schema tenantry_outbox to public;
end if;
if is_apply then
  perform set_config('tenantry.report', json_build_object('changes', changes, 'kept', leftovers)::text, true);
end if;
{{parts/end.sql}}
