# Two replicas on PostgreSQL, without Redis.
image: {repository: registry.example.com/tenantry}
replicas: 2
config:
  redis: {mode: none}
  origin: {url: "", postgres: {url: "postgres://tenantry@database:5432/postgres"}}
  kinds:
    preset: postgres
    overrides:
      role: {items: {owner: {permissions: ["*"]}}}
      user-status:
        postgres:
          query: |
            select m.org as tenant, m.user_id as key, 'active' as status, array[m.role] as roles
            from members m
          tables:
            members: {tenant: changed.org, key: changed.user_id}
secrets: {tokens: tenantry-tokens, postgres: tenantry-postgres, monitoring: tenantry-monitoring}
tls: {issuer: {name: private-ca}}
networkPolicy: {enabled: true}
