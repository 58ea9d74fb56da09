-- Adds the rights that the keeper has recorded in any format, under the present names of their objects.
if to_regclass(keeper || '.grants') is not null then
  execute format($sql$
    select $1 || array_agg(jsonb_strip_nulls(jsonb_build_object('reader', reader, 'schema_name', nspname,
      'routine', r.identity, 'name', (pg_identify_object(c.tableoid, c.oid, 0)).identity, 'column_name', attname)))
    from %s.grants as g
    left join pg_catalog.pg_namespace on nspname = schema_name
    left join pg_catalog.pg_class as c on c.oid = relation
    left join lateral (
      select attname from pg_catalog.pg_attribute
      where attrelid = c.oid and not attisdropped and (attname = column_name or attnum = column_number)
      order by attname = column_name desc limit 1) as a on true
    left join lateral (
      select identity from pg_catalog.pg_proc as p, pg_identify_object(p.tableoid, p.oid, 0)
      where proacl is not null and identity = to_jsonb(g) ->> 'routine') as r on true
    where num_nonnulls(nspname, r.identity, attname) > 0 or (c.oid is not null and column_name is null)$sql$,
    keeper) into rights using rights;
end if;
