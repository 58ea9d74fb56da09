coalesce('usage on schema ' || quote_ident(entry ->> 'schema_name'),
  'execute on routine ' || (entry ->> 'routine'),
  concat('select ', '(' || quote_ident(entry ->> 'column_name') || ') ', 'on ', entry ->> 'name'))
