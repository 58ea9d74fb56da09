(select encode(sha256(convert_to('{{code}}' || string_agg(part, '' order by part collate "C"), 'UTF8')), 'hex')
  from (
    select concat(proname, prosecdef, provolatile, proconfig, prosrc) from pg_catalog.pg_proc
    where pronamespace = keeper and proname <> 'installation'
    union all
    select concat(relname, relkind) from pg_catalog.pg_class where relnamespace = keeper) as p(part))
