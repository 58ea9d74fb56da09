redis: {addresses: ["127.0.0.1:6379"]}
origin: {postgres: {url: "postgres://tenantry@db/app"}}
kinds:
  preset: postgres
  overrides:
    user-status:
      postgres:
        query: |
          select t.slug as tenant, u.id as key,
                 case when u."lockedAt" is null then 'active' else 'locked' end as status,
                 array[coalesce(m."customRoleId", m.role::text)] as roles
          from "Member" m join "Team" t on t.id = m."teamId" join "User" u on u.id = m."userId"
    role:
      postgres:
        query: |
          select slug as tenant, b.key, b.permissions
          from "Team", (values ('OWNER', array['*']), ('MEMBER', array['docs.list'])) b(key, permissions)
          union
          select slug, r.id, r.permissions from "CustomRole" r join "Team" t on t.id = r."teamId"
