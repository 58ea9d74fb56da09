-- The state of a session. The settings of PL/pgSQL appear with its first use.
select name, setting, source from pg_settings where name not like 'plpgsql.%';
select current_user, pg_my_temp_schema() <> 0, array(select pg_listening_channels());
select classid, objid, mode from pg_locks
where locktype = 'advisory' and pid = pg_backend_pid() order by 1, 2, 3;
select relname from pg_class where relnamespace = pg_my_temp_schema() order by 1;
select name from pg_prepared_statements union all select name from pg_cursors order by 1;
