-- The guide's decision as a plain query. The parameters are the tenant, the user, and the operation.
select exists (select from members m
               left join team_members tm on tm.member = m.id
               left join teams t on t.id = tm.team
               where m.org = $1 and m.user_id = $2
                 and ($3 = 'docs.read'
                      or 'owner' in (m.role, t.role)
                      or ('editor' in (m.role, t.role) and $3 like 'docs.%' and $3 <> 'docs.delete')))
   and exists (select from subscriptions s, unnest(s.features) feature
               where s.org = $1 and s.ends_at > now() and $3 like replace(feature, '*', '%'))
   and exists (select from orgs o where o.id = $1 and ($3 <> 'docs.write' or o.credits >= 2.5))
