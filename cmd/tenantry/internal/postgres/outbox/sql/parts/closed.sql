(not has_table_privilege('tenantry_outbox.outbox'::regclass, 'insert')
      or not has_table_privilege('tenantry_outbox.outbox'::regclass, 'select')
      or row_security_active('tenantry_outbox.outbox'::regclass))
