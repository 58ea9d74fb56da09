{{triggers.sql}}
{{columns.sql}}
{{position.sql}}
{{items.sql}}
{{relay.sql}}
{{replay.sql}}
{{times.sql}}
{{rights.sql}}
