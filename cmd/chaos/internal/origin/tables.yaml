# The kinds of kinds.yaml, from the tables of tables.sql. They have no topics.
kinds:
  - name: credit-config
    class: critical
    postgres:
      query: >-
        select org as tenant, name as key, n, version from costs
        where ends_at is null or ends_at > now()
      tables:
        costs: {tenant: changed.org, key: changed.name, times: [ends_at]}
    document: {version: doc.version, value: {cost: doc.n}}
    ttl: TTL_credit-config
    negative_ttl: NEGATIVE_TTL
    max_stale: STALE_credit-config

  - name: role
    class: critical
    postgres:
      query: >-
        select org as tenant, name as key, array['p' || n, word] as permissions, version from roles
        where ends_at is null or ends_at > now()
      tables:
        roles: {tenant: changed.org, key: changed.name, times: [ends_at]}
    document: {version: doc.version, value: {permissions: doc.permissions}}
    ttl: TTL_role
    negative_ttl: NEGATIVE_TTL
    max_stale: STALE_role

  - name: user-status
    class: critical
    postgres:
      query: >-
        select org as tenant, name as key, word as status,
               array(select role from grants where member = m.id order by role desc) as roles,
               (select max(version) from grants where member = m.id) as version
        from members m
        where ends_at is null or ends_at > now()
      tables:
        members: {tenant: changed.org, key: changed.name, times: [ends_at]}
        grants:
          tenant: (select org from members where id = changed.member)
          key: (select name from members where id = changed.member)
    document: {version: doc.version, value: {status: doc.status, roles: doc.roles}}
    ttl: TTL_user-status
    negative_ttl: NEGATIVE_TTL
    max_stale: STALE_user-status

  # A changed row concerns the whole kind in its tenant.
  - name: config
    class: critical
    postgres:
      query: >-
        select org as tenant, name as key, n, version from configs
        where ends_at is null or ends_at > now()
      tables:
        configs: {tenant: changed.org, times: [ends_at]}
    document: {version: doc.version, value: {n: doc.n}}
    ttl: TTL_config
    negative_ttl: NEGATIVE_TTL
    max_stale: STALE_config

  - name: user
    class: reference
    postgres:
      query: >-
        select org as tenant, name as key, n, version
        from members join grants on member = id and n is not null
        where ends_at is null or ends_at > now()
      tables:
        members: {tenant: changed.org, key: changed.name, times: [ends_at]}
        grants:
          tenant: (select org from members where id = changed.member)
          key: (select name from members where id = changed.member)
    document: {version: doc.version}
    ttl: TTL_user
    negative_ttl: NEGATIVE_TTL
    max_stale: STALE_user

  - name: credit-balance
    class: critical
    postgres:
      query: >-
        select org as tenant, name as key, n, version from balances
        where ends_at is null or ends_at > now()
      tables:
        balances: {tenant: changed.org, key: changed.name, times: [ends_at]}
    document: {version: doc.version, value: {availableCredits: doc.n}}
    ttl: TTL_credit-balance
    negative_ttl: NEGATIVE_TTL
    max_stale: STALE_credit-balance
