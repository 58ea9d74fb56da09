-- Takes back the surplus. A role that serves another outbox keeps it, because that outbox has no
-- record of the rights that it found in place.
declare
  reader oid;
  neighbor regnamespace;
  warned oid[] := '{}';
  columns text;
begin
  foreach entry in array surplus loop
    reader := (select oid from pg_catalog.pg_roles where rolname = entry ->> 'reader');
    neighbor := (
      select min(relnamespace) from pg_catalog.pg_class, aclexplode(relacl)
      where relname = 'outbox' and relnamespace = any(neighbors) and privilege_type = 'DELETE'
        and grantee not in (0, relowner) and pg_has_role(grantee, reader, 'usage'));
    if neighbor is not null and entry ->> 'schema_name' is distinct from 'tenantry_outbox' then
      if reader <> all(warned) then
        raise warning 'the role % keeps its privileges, because it also serves the outbox %', reader::regrole, neighbor;
      end if;
      warned := warned || reader;
      continue;
    end if;
    rights := array_remove(rights, entry);
    continue when reader is null;
    step := format('%s from %s', {{parts/privilege.sql}}, reader::regrole);
    begin
      -- The right for a table takes those for its columns with it.
      select string_agg(quote_ident(attname), ', ') into columns
      from pg_catalog.pg_attribute, aclexplode(attacl)
      where attrelid = to_regclass(entry ->> 'name') and entry -> 'column_name' is null
        and not attisdropped and grantee = reader and privilege_type = 'SELECT';
      execute 'revoke ' || step;
      if columns is not null then
        execute format('grant select (%s) on %s to %s', columns, entry ->> 'name', reader::regrole);
      end if;
      changes := changes || ('revoked ' || step);
    exception when insufficient_privilege then
      raise warning '% may not take back this privilege; let its owner run: revoke %', current_user, step;
    end;
  end loop;
end;
