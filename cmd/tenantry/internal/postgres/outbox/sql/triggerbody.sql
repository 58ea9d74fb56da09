-- A write must not fail here. Nodes notice an outbox that is gone or closed. Each block and each
-- expression costs every writer time, so the usual path has few.
declare
  old_values text[];
  new_values text[];
  spared text;
  place tid;
begin
  begin
    -- WHEN or UPDATE OF in the trigger would keep the application from altering these columns.
    spared := case when tg_op = 'UPDATE' then {{sparing}} else '' end;
    if spared = {{all kinds}} or {{parts/closed.sql}} then
      return null;
    end if;
    old_values := case when tg_op <> 'INSERT' then {{old values}} end;
    new_values := case when tg_op <> 'DELETE' then {{new values}} end;
  exception when others then
    -- A session keeps the plans above, and they fail once a column has another type. If a new plan
    -- fails too, a column is gone.
    declare
      sides constant text := ' from (select ($1).*) as old, (select ($2).*) as new';
    begin
      spared := '';
      if tg_op = 'UPDATE' then
        begin
          execute 'select ' || {{sparing as text}} || sides into spared using old, new;
        exception when others then null;
        end;
      end if;
      if spared = {{all kinds}} or {{parts/closed.sql}} then
        return null;
      end if;
      execute {{values as text}} || sides into old_values, new_values using old, new, tg_op;
    exception
      when undefined_table or insufficient_privilege then
        return null;
      when others then
        old_values := null;
        new_values := null;
    end;
  end;
  if current_setting('transaction_isolation') = 'serializable' then
    begin
      if tenantry_outbox.skips() then
        return null;
      end if;
    exception when others then null;
    end;
  end if;
  -- Inside of a block that catches errors, each row would cost a transaction ID.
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
