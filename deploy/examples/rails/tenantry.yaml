listen: {resp: "127.0.0.1:7379"}
redis: {mode: none}
origin: {postgres: {url: "${DATABASE_URL}"}}
decisions: {plan: true}
kinds:
  preset: postgres
  overrides:
    role:
      items:
        owner: {permissions: ["*"]}
        editor: {permissions: ["docs.*"]}
        viewer: {permissions: [docs.read]}
    user-status:
      postgres:
        query: |
          select m.organization_id as tenant, m.user_id as key, m.status, array[m.role] as roles
          from memberships m
        tables:
          memberships: {tenant: changed.organization_id, key: changed.user_id}
        derived: q6dcd4acd-t6825d8fb
    plan:
      postgres:
        query: |
          select o.id as tenant, o.features as permissions
          from organizations o where o.paid_until > now()
        tables:
          organizations: {tenant: changed.id, times: [paid_until]}
        derived: q8afe1a37-ta4b5f303
