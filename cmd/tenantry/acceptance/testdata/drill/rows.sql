-- These rows replace those of the guide. Each organization has one team of editors, with Cat in it.
truncate orgs, teams, subscriptions cascade;
insert into orgs select id, 1e6 from generate_series(1, 40) id;
insert into teams select id, 'editor' from orgs;
insert into subscriptions select id, '{docs.*}', now() + interval '14 days' from orgs;
insert into members (org, user_id, role)
  select id, name, role::rank
  from orgs, (values ('ann', 'owner'), ('bob', 'member'), ('cat', 'member'), ('dan', 'member'),
                     ('eve', 'member')) users (name, role);
insert into team_members select id, org from members where user_id = 'cat';

-- The writer removes these members. A library copies the whole tenant up to 256 entries.
insert into members (org, user_id, role)
  select 1, 'leaver-' || n, 'member' from generate_series(0, 239) n;
