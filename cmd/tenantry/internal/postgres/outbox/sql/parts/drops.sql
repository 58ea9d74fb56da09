select format('drop %s if exists %s cascade', o.type, o.identity)
  from pg_catalog.pg_depend cross join pg_identify_object(classid, objid, 0) as o
  left join pg_catalog.pg_proc as p on classid = p.tableoid and p.oid = objid
  join pg_catalog.pg_namespace as n on refclassid = n.tableoid and refobjid = n.oid
    and n.nspname = 'tenantry_outbox'
