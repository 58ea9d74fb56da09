# A service with only lists, nested permissions, and one wallet for each tenant.
kinds:
  - {name: user-status, class: critical, ttl: 1h,
     origin: {list: /v1/members, items: body.data, next: 'null'},
     topics: [{name: members}], event: {key: event.data.id},
     document: {key: doc.id, value: {status: doc.state, roles: ids(doc.role_ids)}}}
  - {name: role, class: critical, ttl: 1h,
     origin: {list: /v1/roles, items: body.data, next: 'null'},
     topics: [{name: roles}], event: {key: event.data.id},
     document: {key: doc.id, value: {permissions: 'doc.grants.transformList(app, parts,
       parts.transformList(part, verbs, verbs.map(v, [app, part, v].join(".")))).flatten(2)'}}}
  - {name: credit-config, class: critical, ttl: 1h,
     origin: {list: /v1/prices, items: body.data, next: 'null'},
     topics: [{name: prices}], event: {key: event.data.action},
     document: {key: doc.action, value: {cost: decimal(doc.credits)}}}
  - {name: credit-balance, class: critical, ttl: 5m, origin: {one: /v1/wallet, document: body.data},
     topics: [{name: wallet}], per_tenant: true,
     document: {value: {availableCredits: decimal(doc.credits)}}}
