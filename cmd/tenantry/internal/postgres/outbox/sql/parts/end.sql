perform set_config('lock_timeout', own_timeout, true),
  set_config('client_min_messages', own_messages, true);
return;
exception when lock_not_available or deadlock_detected then
  busy := step || busy;
  if attempt % 10 = 1 then
    raise notice 'a table is busy, trying again for up to 30 s';
  end if;
  perform pg_sleep(0.4);
when others then -- a new error has none of the generated SQL
  get stacked diagnostics advice = pg_exception_hint;
  raise using errcode = sqlstate, message = concat(subject, sqlerrm), hint = concat_ws(' ',
    nullif(advice, ''), 'Nothing has changed.',
    case when sqlstate = '42501' then 'Run this as the owner of the tables.'
    when sqlstate = '25006' then 'Run this on the primary, in a session that may write.'
    when subject is not null then 'Correct the file, and try again.' end);
end;
end loop;
raise 'a long transaction, a backup, or a vacuum holds a lock; run this again later'
  using detail = concat('Nothing has changed. The last step was: ', step);
end
