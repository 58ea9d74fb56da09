{{triggers.sql}}
{{columns.sql}}
{{position.sql}}
{{items.sql}}
{{relay.sql}}
{{times.sql}}
{{rights.sql}}
