-- Takes the outbox from the backups that are not trusted. Only they need to read grant_ids, so that
-- right tells them from a role to which somebody has granted the outbox for another purpose.
for backup in
  select grantee from pg_catalog.pg_class, aclexplode(relacl)
  where relnamespace = keeper and relname = 'grant_ids' and grantee <> 0
    and grantee <> all(coalesce(trusted, '{}')) and has_schema_privilege(grantee, keeper, 'usage')
  group by grantee having array_agg(privilege_type) = '{SELECT}'
loop
  execute format('revoke select on all tables in schema tenantry_outbox from %1$s;'
    'revoke select on all sequences in schema tenantry_outbox from %1$s;'
    'revoke usage on schema tenantry_outbox from %1$s', backup);
  changes := changes || format('revoked the reading of the outbox from %s, who cannot read all of its sources', backup);
end loop;
