origin: {postgres: {url: "${DATABASE_URL}"}}
kinds:
  preset: postgres
  overrides:
    role:
      items:
        manager: {permissions: ["docs.*", "members.*"]}
        editor: {permissions: ["docs.*"]}
        viewer: {permissions: [docs.read]}
    user-status:
      postgres:
        query: |
          select m.org as tenant, u.id as key, array[m.role] as roles,
                 case when u.is_active then 'active' else 'inactive' end as status
          from app_member m join auth_user u on u.id = m.user_id
