redis: {addresses: ["127.0.0.1:6379"]}
origin: {postgres: {url: "postgres://tenantry@db/app"}}
kinds:
  preset: postgres
  overrides:
    user-status:
      postgres:
        query: |
          select m.organization_id as tenant, m.user_id as key,
                 case when u.is_active then 'active' else 'inactive' end as status,
                 array_agg(g.group_id order by g.group_id) as roles
          from orgs_membership m join auth_user u on u.id = m.user_id
          left join orgs_membership_groups g on g.membership_id = m.id
          group by m.id, u.id
    role:
      postgres:
        query: |
          select o.id as tenant, g.id as key, array(
            select app_label || '.' || codename from auth_group_permissions gp
            join auth_permission p on p.id = gp.permission_id
            join django_content_type c on c.id = p.content_type_id
            where gp.group_id = g.id order by 1) as permissions
          from orgs_organization o, auth_group g
    credit-balance:
      postgres:
        query: select id as tenant, id as key, credits as "availableCredits" from orgs_organization
    credit-config:
      items:
        docs.read: {creditCost: 0.10}
