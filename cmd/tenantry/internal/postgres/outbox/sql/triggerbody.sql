-- A session keeps the plans of this function, and they fail once a column has another type. The
-- handlers then plan again. If that fails too, a column is gone.
declare
  sides constant text := ' from (select ($1).*) as old, (select ($2).*) as new';
  old_values text[];
  new_values text[];
  spared text := '';
  place tid;
begin
  -- WHEN or UPDATE OF in the trigger would keep the application from altering these columns.
  if tg_op = 'UPDATE' then
    begin
      spared := {{sparing}};
    exception when others then
      begin
        execute 'select ' || {{sparing as text}} || sides into spared using old, new;
      exception when others then null;
      end;
    end;
    if spared = {{all kinds}} then
      return null;
    end if;
  end if;
  -- A write must not fail here. Nodes notice an outbox that is gone or closed. The insert is outside
  -- of the block that catches errors, where each row would cost a transaction ID.
  begin
    if not has_table_privilege('tenantry_outbox.outbox'::regclass, 'insert')
      or not has_table_privilege('tenantry_outbox.outbox'::regclass, 'select')
      or row_security_active('tenantry_outbox.outbox'::regclass)
    then
      return null;
    end if;
    if tg_op <> 'INSERT' then
      old_values := {{old values}};
    end if;
    if tg_op <> 'DELETE' then
      new_values := {{new values}};
    end if;
  exception
    when undefined_table or insufficient_privilege then
      return null;
    when others then
      begin
        execute {{values as text}} || sides into old_values, new_values using old, new, tg_op;
      exception when others then
        old_values := null;
        new_values := null;
      end;
  end;
  insert into tenantry_outbox.outbox (source, old_row, new_row)
  values ('{{id}}' || spared, old_values, nullif(new_values, old_values)) returning ctid into place;
  if place >= '(8192,0)' and hashtid(place) % 4096 = 0 then
    begin
      perform tenantry_outbox.shed();
    exception when others then null;
    end;
  end if;
  return null;
end
