# The kinds of a CRM with an identity and billing service. To change single keys,
# use kinds.overrides in the configuration.
kinds:
  # The cost of an operation.
  - name: credit-config
    class: critical
    topics: [{name: credit-configs, aliases: [credit-config-changed]}]
    event:
      key: event.data.operationCode
      sets: >-
        !has(event.data.changedFields) || event.data.changedFields == null
        || type(event.data.changedFields) == list && 'credit_cost' in event.data.changedFields
      value: {cost: decimal(event.data.newValue)}
    document:
      key: doc.operationCode
      version: doc.version
      value: {cost: decimal(doc.creditCost)}
    origin:
      one: /api/tenants/{tenant}/credit-configs/{key}
      list: /api/tenants/{tenant}/credit-configs
    ttl: 1h

  # The permissions of a role. Null means none. The value also gets the field
  # except, if the origin sends exceptions.
  - name: role
    class: critical
    topics: [{name: roles, aliases: [role-changed]}]
    event:
      key: event.data.roleId
      sets: >-
        event.data.permissions == null || type(event.data.permissions) == list
        && event.data.permissions.all(p, type(p) == string || p == null)
      value: {permissions: ids(event.data.permissions)}
    document:
      key: doc.roleId
      version: doc.version
      valid: >-
        doc.permissions == null || type(doc.permissions) == list
        && doc.permissions.all(p, type(p) == string || p == null)
      value: {permissions: ids(doc.permissions)}
    origin:
      one: /api/tenants/{tenant}/roles/{key}
      list: /api/tenants/{tenant}/roles
    ttl: 1h

  # The status and the roles of a user. A document without roles means none. An
  # event without roles says nothing about them.
  - name: user-status
    class: critical
    topics: [{name: users, aliases: [user-changed]}]
    event:
      key: event.data.userId
      sets: >-
        type(event.data.status) == string && type(event.data.roles) == list
        && ids(event.data.roles).all(r, type(r) == string)
      value: {status: event.data.status, roles: ids(event.data.roles)}
    document:
      key: doc.userId
      version: doc.version
      valid: >-
        type(doc.status) == string && (!has(doc.roles) || type(ids(doc.roles)) == list
        && ids(doc.roles).all(r, type(r) == string))
      value: {status: doc.status, roles: "has(doc.roles) ? ids(doc.roles) : []"}
    origin:
      one: /api/tenants/{tenant}/user-status/{key}
      list: /api/tenants/{tenant}/user-status
    ttl: 1h
    bulk: true

  # Active configurations: a name with any JSON value.
  - name: config
    class: critical
    topics: [{name: configs, aliases: [config-changed]}]
    event: {key: event.data.name, value: {value: event.data.value}}
    document: {key: doc.name, version: doc.version, value: {value: doc.value}}
    origin:
      one: /api/tenants/{tenant}/configs/{key}
      list: /api/tenants/{tenant}/configs
    ttl: 1h

  # User profiles, as the whole document.
  - name: user
    class: reference
    topics: [{name: users, aliases: [user-changed]}]
    event: {key: event.data.userId}
    document: {key: doc.userId, version: doc.version}
    origin: {one: "/api/tenants/{tenant}/users/{key}"}
    ttl: 5m

  # The organization's hierarchy, one entity per entry.
  - name: hierarchy
    class: reference
    topics: [{name: hierarchy, aliases: [hierarchy-changed]}]
    event: {key: event.data.entityId}
    document: {key: doc.entityId, version: doc.version}
    origin: {one: "/api/tenants/{tenant}/hierarchy/{key}"}
    ttl: 15m

  # The credits of a user. They change with each operation, maybe without an
  # event. So an entry also ends at coherence.bound, unless ttl is above 5s.
  - name: credit-balance
    class: reference
    topics: [{name: credit-balances, aliases: [credit-balance-changed]}]
    event: {key: event.data.userId}
    document:
      key: doc.userId
      version: doc.version
      valid: decimal(doc.availableCredits) != null
    origin: {one: "/api/tenants/{tenant}/users/{key}/credits"}
    ttl: 5s
    negative_ttl: 5s
    max_stale: 5m

  # Forwarded to the origin, never kept.
  - name: history
    class: on-demand
    origin: {one: "/api/tenants/{tenant}/history/{key}"}
  - name: audit-log
    class: on-demand
    origin: {one: "/api/tenants/{tenant}/audit-logs/{key}"}
