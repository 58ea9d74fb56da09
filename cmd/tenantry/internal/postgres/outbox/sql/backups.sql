-- pg_dump fails at a table that its role may not read. The outbox has values of all tenants, so only
-- a role that can read all their sources gets it. A grant also reaches the members of its role, who
-- inherit no BYPASSRLS, so each of them must be able to read the sources too.
declare
  tables regclass[] := array(
    select oid from pg_catalog.pg_class where relnamespace = keeper and relkind in ('r', 'S') order by relname);
  trusted regrole[]; -- a group precedes its members, which then need no grant of their own
  backup regrole;
begin
  with recursive source(id) as (
    select tenantry_outbox.locate(relation)::oid from tenantry_outbox.sources()
    union
    select (w ->> 'id')::oid from unnest(wanted) as w where w -> 'name' is not null -- those of look-ups
    union
    select refobjid from source
    join pg_catalog.pg_rewrite as r on ev_class = id and ev_type = '1'
    join pg_catalog.pg_depend on classid = r.tableoid and objid = r.oid
      and refclassid = 'pg_catalog.pg_class'::regclass),
  limited as (
    select distinct r.oid
    from pg_catalog.pg_roles as r, source join pg_catalog.pg_class as c on c.oid = id and relkind <> 'v'
    where not has_schema_privilege(r.oid, relnamespace, 'usage')
      or not has_table_privilege(r.oid, c.oid, 'select')
      or relrowsecurity and not rolsuper and not rolbypassrls
        and (relforcerowsecurity or not pg_has_role(r.oid, relowner, 'usage'))
        and (
          select bool_or(is_true) filter (where polpermissive) is not true
            or bool_or(not is_true) filter (where not polpermissive) is true
          from pg_catalog.pg_policy, lateral (select pg_get_expr(polqual, polrelid) = 'true') as p(is_true)
          where polrelid = c.oid and polcmd in ('r', '*') and exists (
            select from unnest(polroles) as named
            where case when named = 0 then true else pg_has_role(r.oid, named, 'usage') end)))
  select array_agg(r.oid order by
    (select count(*) from pg_catalog.pg_roles as g where pg_has_role(r.oid, g.oid, 'usage')), rolname)
  into trusted
  from pg_catalog.pg_roles as r
  where r.oid = any(readers) -- the nodes read the outbox anyway
    or r.oid >= 16384 and exists (table source)
      and not exists (select from limited where pg_has_role(limited.oid, r.oid, 'usage'));

{{parts/distrust.sql}}

  foreach backup in array coalesce(trusted, '{}') loop
    continue when has_schema_privilege(backup, keeper, 'usage')
      and (select bool_and(has_table_privilege(backup, t, 'select')) from unnest(tables) as t);
    step := format('grant usage on schema tenantry_outbox to %1$s; grant select on %2$s to %1$s',
      backup, array_to_string(tables, ', '));
    begin
      execute step;
      if not has_schema_privilege(backup, keeper, 'usage') then
        raise insufficient_privilege; -- such a grant only warns
      end if;
      if is_intact or backup <> all(readers) then
        changes := changes || format('granted the reading of the outbox to %s, for pg_dump', backup);
      end if;
    exception when insufficient_privilege then
      raise warning 'pg_dump fails for the role %; let an administrator run: %', backup, step;
    end;
  end loop;
end;
