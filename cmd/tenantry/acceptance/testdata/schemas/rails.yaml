redis: {addresses: ["127.0.0.1:6379"]}
origin: {postgres: {url: "postgres://tenantry@db/app"}}
kinds:
  preset: postgres
  overrides:
    user-status:
      postgres:
        query: |
          SELECT account_id AS tenant, user_id AS key, 'active' AS status, ARRAY[role] AS roles
          FROM account_users INNER JOIN users ON users.id = account_users.user_id
          WHERE users.discarded_at IS NULL
    plan:
      postgres:
        query: |
          SELECT id AS tenant, features AS permissions FROM accounts
          WHERE status = 0 AND (trial_ends_at IS NULL OR trial_ends_at > now())
    role:
      items:
        0: {permissions: [docs.read]}
        1: {permissions: ["*"]}
