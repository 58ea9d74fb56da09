-- The function run runs a query of summing, its last argument. Planning would be most of a round, so
-- the body spells out the present queries, whose plans a session then keeps. A column with a new
-- type gives another query.
--
-- A kept plan freezes constants such as the label of an enum, and misses a new view or function that
-- hides an old one. So expressions with any of these are planned each time.
declare
  body text := concat(E'#variable_conflict use_column\nbegin\n', (
    select string_agg(
      distinct format(E'if $5 = %L then\n$6 := (%1$s);\nreturn;\nend if;\n', query) collate "C", '')
    from tenantry_outbox.sources(), tenantry_outbox.summing(relation,
      tenantry_outbox.naming(relation, columns, tenants, keys, '$1', null_is_all)) as query,
      regexp_split_to_array(lower(concat(tenant, ' ', key)), '[^[:alnum:]_]+') as words
    where concat(tenant, key) !~ '[''$]' and not words && array(
      select lower(name collate "default") from (
        select relname, relnamespace from pg_catalog.pg_class where oid >= 16384 and relkind = 'v'
        union all
        select proname, pronamespace from pg_catalog.pg_proc where oid >= 16384) as o(name, schema)
      where schema <> all(neighbors || keeper::oid))),
    E'execute $5 into $6 using $1, $2, $3, $4;\nend');
begin
  if body is distinct from (select prosrc from pg_catalog.pg_proc where oid = to_regproc('tenantry_outbox.run')) then
    execute format('create or replace function tenantry_outbox.run(jsonb, text, int, text, text, out jsonb) '
      'language plpgsql as %L', body);
    if is_intact then
      changes := changes || text 'adapted the queries of the outbox to the schema';
    end if;
  end if;
end;
