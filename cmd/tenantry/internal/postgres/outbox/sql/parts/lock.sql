-- A busy table comes first in the next attempt, so that no other table is locked during its wait.
deadline := clock_timestamp() + (patience + 150) * interval '1 ms';
for step in
  select s from unnest(steps) with ordinality as t(s, n)
  where s is not null order by array_position(busy, s), n
loop
  perform set_config('lock_timeout', greatest(1, least(patience,
    round(1000 * extract(epoch from deadline - clock_timestamp()))))::text, true);
  execute step;
end loop;
