create table orgs        (id int primary key);
create table members     (id int primary key, org int references orgs, status text, credits numeric);
create table roles       (id int primary key, org int references orgs);
create table grants      (member int references members on delete cascade, role int references roles,
                          primary key (member, role));
create table permissions (role int references roles on delete cascade, pattern text,
                          primary key (role, pattern));
create table prices      (operation text primary key, cost numeric);
create index on members (org);
create index on roles (org);

insert into orgs values (1);
insert into members values (7, 1, 'active', 100);
insert into roles values (3, 1);
insert into grants values (7, 3);
insert into permissions values (3, 'crm.leads.*');
insert into prices values ('crm.leads.create', 2.5);
