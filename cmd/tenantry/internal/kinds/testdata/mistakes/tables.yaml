kinds:
  - name: a
    class: critical
    ttl: 1h
    postgres:
      query: select team as tenant, id as key from roles
      tables:
        roles: {tenant: changed.team, null_tenant: true}
        rights: {key: changed.role, null_tenant: all}
        teams: {tenant: changed.id, null_tenant: null}
