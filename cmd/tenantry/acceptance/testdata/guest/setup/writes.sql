-- Each sort of write, and the data after it.
insert into members (org) values (1), (2);
insert into grants values (currval('members_id_seq'), 3);
update members set credits = credits + 1;
delete from members where id = currval('members_id_seq') - 1;
update events set day = day + 1;
select * from members order by id;
select * from grants order by member, role;
select * from events order by id;
