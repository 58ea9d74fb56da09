redis: {addresses: ["127.0.0.1:6390"]}
origin:
  postgres: {url: "postgres://tenantry@127.0.0.1:5432/app", password_file: db-password}
limits: {memory: 2GiB}
kinds:
  preset: crm-live
  overrides:
    user-status:
      postgres:
        query: |
          select org as tenant, id as key, status,
                 array(select role::text from grants where member = m.id order by 1) as roles
          from members m
        tables:
          members: {tenant: changed.org, key: changed.id}
          grants: {tenant: (select org from members where id = changed.member), key: changed.member}
    role:
      postgres:
        query: |
          select org as tenant, id as key,
                 array(select pattern from permissions where role = r.id order by 1) as permissions
          from roles r
        tables:
          roles: {tenant: changed.org, key: changed.id}
          permissions: {tenant: (select org from roles where id = changed.role), key: changed.role}
    credit-balance:
      postgres:
        query: select org as tenant, id as key, credits as "availableCredits" from members
        tables: {members: {tenant: changed.org, key: changed.id}}
    credit-config:
      postgres:
        query: select id as tenant, operation as key, cost as "creditCost" from orgs, prices
        tables:
          orgs: {tenant: changed.id}        # without key: the whole kind
          prices: {key: changed.operation}  # without tenant: all tenants
    config: {enabled: false}
    user: {enabled: false}
    hierarchy: {enabled: false}
    history: {enabled: false}
    audit-log: {enabled: false}
