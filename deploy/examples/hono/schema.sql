-- The application's tables, beside those of Better Auth.

create table if not exists plans (name text primary key, limits jsonb not null);
insert into plans values ('free', '{"projects": 3}'), ('pro', '{"projects": 10}')
  on conflict do nothing;

-- At most one for an organization, because the limits of two would not add up.
create table if not exists subscriptions (
  org text primary key references organization on delete cascade,
  plan text not null references plans
);

create table if not exists projects (
  id serial primary key,
  org text not null references organization on delete cascade
);
create index if not exists projects_org on projects (org);
create index if not exists projects_tenant on projects (('project-' || id));

create table if not exists project_roles (
  member text references member on delete cascade,
  project int references projects on delete cascade,
  role text not null,
  primary key (member, project)
);

-- The prefix keeps the IDs of keys apart from those of people.
create table if not exists api_keys (
  id text primary key default 'key-' || gen_random_uuid(),
  org text not null references organization on delete cascade,
  role text not null default 'member',
  hash text not null unique
);
create index if not exists api_keys_org on api_keys (org);
