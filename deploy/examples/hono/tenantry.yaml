origin: {postgres: {url: "${DATABASE_URL}"}}
redis: {mode: none}
kinds:
  preset: postgres
  overrides:
    # Better Auth separates the roles of a member by commas.
    user-status:
      postgres:
        query: |
          select m."organizationId" as tenant, m."userId" as key, 'active' as status,
                 regexp_split_to_array(trim(m.role), '\s*,\s*') as roles
          from member m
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
          select r.tenant, r.key, array_agg(distinct p.resource || '.' || a.action) as permissions
          from roles r, jsonb_each(r.permission::jsonb) p (resource, actions),
               jsonb_array_elements_text(p.actions) a (action)
          where a.action not like '%*'
          group by r.tenant, r.key
