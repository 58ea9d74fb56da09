(select coalesce(sum(hashtextextended(state, 0)), 0) from (
 select array(select oid from pg_namespace where nspname = any(current_schemas(false) || names))
 offset 0) as path(schemas), lateral (
 select concat(oid, '/', xmin) from pg_class
  where oid = any(ids) or relname = any(names) and relnamespace = any(schemas)
 union all select concat(oid, '/', xmin) from pg_proc
  where oid = any(ids) or proname = any(names) and pronamespace = any(schemas)
 union all select concat(oid, '/', xmin) from pg_type
  where oid = any(ids) or typname = any(names) and typnamespace = any(schemas)
 union all select concat(attrelid, '/', attnum, '/', xmin) from pg_attribute where attnum > 0
  and attrelid = any(array(select oid from pg_class where oid = any(ids) and not relispartition))
 union all select concat(inhrelid, '/', xmin) from pg_inherits where inhparent = any(ids)
 union all select concat(oid, '/', xmin) from pg_rewrite where ev_class = any(ids)
 union all select concat(oid, '/', xmin) from pg_enum where enumtypid = any(ids)
 union all select concat(oid, '/', xmin) from pg_cast where castsource = any(ids)
 union all select concat(oid, '/', xmin) from pg_operator where oid = any(ids)
 union all select concat(oid, '/', xmin) from pg_trigger where tgrelid = any(ids)
  and tgconstraint = 0
 union all select concat(oid, '/', xmin) from pg_policy where polrelid = any(ids)
 union all select concat(oid, rolsuper, rolbypassrls, role, pg_has_role(oid, role, 'usage'))
  from pg_roles, (
   select unnest(relowner || array(select unnest(polroles) from pg_policy where polrelid = c.oid))
   from pg_class as c where oid = any(ids) and relrowsecurity) as roles(role)
  where oid = any(ids) and role <> 0) as states(state))
