origin: {postgres: {url: "${DATABASE_URL}"}}
redis: {addresses: ["${REDIS_URL}"]}
kinds:
  preset: postgres
  overrides:
    # Better Auth separates the roles of a member by commas.
    user-status:
      postgres:
        query: |
          select "organizationId" as tenant, "userId" as key, 'active' as status,
                 regexp_split_to_array(trim(role), '\s*,\s*') as roles
          from member
    # Each organization has the roles of src/auth.ts, and its own. {"docs": ["read"]} becomes
    # docs.read. Better Auth has no patterns, so a stored star must permit nothing.
    role:
      postgres:
        query: |
          with built_in (role, permission) as (
            select role, '{"docs": ["read", "write"], "organization": ["update"],
              "member": ["create", "update", "delete"], "invitation": ["create", "cancel"],
              "team": ["create", "update", "delete"], "ac": ["create", "read", "update", "delete"]}'
            from unnest(array['owner', 'admin']) role
            union all values
              ('owner', '{"docs": ["delete"], "organization": ["delete"]}'),
              ('member', '{"docs": ["read"], "ac": ["read"]}')
          ), roles (tenant, key, permission) as (
            select o.id, b.role, b.permission from organization o, built_in b
            union all
            select r."organizationId", r.role, r.permission from "organizationRole" r
          )
          select tenant, key, array_agg(distinct resource || '.' || action) as permissions
          from roles, jsonb_each(permission::jsonb) p (resource, actions),
               jsonb_array_elements_text(actions) action
          where action not like '%*'
          group by tenant, key
