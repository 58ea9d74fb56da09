redis: {addresses: ["127.0.0.1:6379"]}
origin: {postgres: {url: "postgres://tenantry@db/app"}}
kinds:
  preset: postgres
  overrides:
    user-status:
      postgres:
        query: |
          select a.slug as tenant, m.user_id as key, 'active' as status, array[m.role] as roles
          from public.memberships m join public.accounts a on a.id = m.account_id
          where exists (select 1 from auth.users u where u.id = m.user_id and u.deleted_at is null)
    role:
      postgres:
        query: |
          select slug as tenant, role as key, array_agg(permission order by permission) as permissions
          from public.accounts cross join public.role_permissions group by slug, role
