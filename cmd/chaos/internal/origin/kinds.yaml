# The crm kinds, with the times of a run.
kinds:
  # What an operation costs.
  - name: credit-config
    class: critical
    topics: [{name: credit-configs, aliases: [credit-config-changed]}]
    event:
      key: event.data.operationCode
      sets: >-
        (!has(event.data.changedFields)
        || type(event.data.changedFields) == list && 'credit_cost' in event.data.changedFields)
        && type(event.data.newValue) in [int, double]
      value: {cost: event.data.newValue}
    document:
      key: doc.operationCode
      version: doc.version
      valid: type(doc.creditCost) in [int, double]
      value: {cost: doc.creditCost}
    origin:
      one: /api/tenants/{tenant}/credit-configs/{key}
      list: /api/tenants/{tenant}/credit-configs
    ttl: TTL_credit-config
    negative_ttl: NEGATIVE_TTL
    max_stale: STALE_credit-config

  # What a role permits.
  - name: role
    class: critical
    topics: [{name: roles, aliases: [role-changed]}]
    event:
      key: event.data.roleId
      sets: >-
        type(event.data.permissions) == list
        && event.data.permissions.all(p, type(p) == string)
      value: {permissions: event.data.permissions}
    document:
      key: doc.roleId
      version: doc.version
      valid: type(doc.permissions) == list && doc.permissions.all(p, type(p) == string)
      value: {permissions: doc.permissions}
    origin:
      one: /api/tenants/{tenant}/roles/{key}
      list: /api/tenants/{tenant}/roles
    ttl: TTL_role
    negative_ttl: NEGATIVE_TTL
    max_stale: STALE_role

  # Whether a user may sign in, and the user's roles.
  - name: user-status
    class: critical
    topics: [{name: users, aliases: [user-changed]}]
    event:
      key: event.data.userId
      sets: >-
        type(event.data.status) == string && type(event.data.roles) == list
        && event.data.roles.all(r, type(r) == string)
      value: {status: event.data.status, roles: event.data.roles}
    document:
      key: doc.userId
      version: doc.version
      valid: >-
        type(doc.status) == string && type(doc.roles) == list
        && doc.roles.all(r, type(r) == string)
      value: {status: doc.status, roles: doc.roles}
    origin:
      one: /api/tenants/{tenant}/user-status/{key}
      list: /api/tenants/{tenant}/user-status
    ttl: TTL_user-status
    negative_ttl: NEGATIVE_TTL
    max_stale: STALE_user-status

  # Active configurations: any JSON value by name.
  - name: config
    class: critical
    topics: [{name: configs, aliases: [config-changed]}]
    event: {key: event.data.name, value: {value: event.data.value}}
    document: {key: doc.name, version: doc.version, value: {value: doc.value}}
    origin:
      one: /api/tenants/{tenant}/configs/{key}
      list: /api/tenants/{tenant}/configs
    ttl: TTL_config
    negative_ttl: NEGATIVE_TTL
    max_stale: STALE_config

  # User profiles: the whole document.
  - name: user
    class: reference
    topics: [{name: users, aliases: [user-changed]}]
    event: {key: event.data.userId}
    document: {version: doc.version}
    origin: {one: "/api/tenants/{tenant}/users/{key}"}
    ttl: TTL_user
    negative_ttl: NEGATIVE_TTL
    max_stale: STALE_user

  # Forwarded to the origin, never kept.
  - name: history
    class: on-demand
    origin: {one: "/api/tenants/{tenant}/history/{key}"}
