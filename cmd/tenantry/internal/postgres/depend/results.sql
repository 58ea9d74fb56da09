-- The families of the results of the functions with schema $1 and name $2. There is no row unless an
-- entry may call them all. The listed built-in ones are stable only for types and encodings that no
-- entry has. The function crypt is slow on purpose, and all tenants share the rounds.
select json_agg(distinct case
    when output.proname in ('int2out', 'int4out', 'int8out') then 'int'
    when output.proname in ('textout', 'varcharout') then 'text'
    else format_type(f.prorettype, null) end)
from pg_proc as f
join pg_namespace as n on n.oid = f.pronamespace
join pg_type as t on t.oid = f.prorettype
join pg_proc as output on output.oid = typoutput
where f.proname = $2 and (nspname = $1 or ($1 = '' and nspname = any(current_schemas(true))))
having bool_and(case
  when f.prokind <> 'f' or f.proretset or f.proname = 'crypt' then false
  when nspname = 'pg_catalog' and f.proname in ('convert_to', 'convert_from', 'concat', 'concat_ws')
    then true
  when f.prolang > 13 and pg_get_functiondef(f.oid) ~* '[[:<:]]crypt[[:>:]]' then false
  else f.provolatile = 'i' end)
