-- The tables are unlogged, so no publication has them. A crash or a promotion empties them, which
-- begins a new epoch anyway. They have no serial column, which would change the writer's lastval(),
-- and no constraint that a restore could violate.

-- One row for each changed row, with the columns that name its items. A row without any concerns
-- all items of its source. Vacuum must not truncate the table, because that would block writers.
if to_regclass('tenantry_outbox.outbox') is null then
  create unlogged table tenantry_outbox.outbox (
    xid bigint default pg_current_xact_id()::text::bigint,
    at timestamptz default clock_timestamp(),
    source text,
    old_row text[],
    new_row text[]
  ) with (vacuum_truncate = false);
end if;
if to_regclass('tenantry_outbox.outbox_in_order') is null then
  create index outbox_in_order on tenantry_outbox.outbox (xid, at);
end if;

-- One row for each of the last 5,000 rounds. No row is updated, because a reader would have to pass
-- all old versions that a long snapshot keeps.
if to_regclass('tenantry_outbox.counter') is null then
  create unlogged table tenantry_outbox.counter (
    round bigint,
    xid bigint default pg_current_xact_id()::text::bigint,
    life uuid,
    prepared xid[], -- the transactions from before this life, whose rows may be gone
    done int8multirange, -- the transactions whose rows are relayed, except for the next one
    partial bigint, -- a large transaction, whose rows wait from the time since on
    since timestamptz,
    tenants text[], -- with kinds, the pairs that the round changed; the empty name stands for all
    kinds text[]
  ) with (vacuum_truncate = false);
end if;
if to_regclass('tenantry_outbox.counter_in_order') is null then
  create index counter_in_order on tenantry_outbox.counter (round, xid);
end if;

-- The changes of the last rounds with their keys, as JSON. A new column of the counter would make
-- the migration wait for backups.
if to_regclass('tenantry_outbox.kept') is null then
  create unlogged table tenantry_outbox.kept (
    round bigint,
    total bigint, -- the bytes of this round and all earlier ones
    changes text
  ) with (vacuum_truncate = false, toast_tuple_target = 8160);
end if;
if to_regclass('tenantry_outbox.kept_in_order') is null then
  create index kept_in_order on tenantry_outbox.kept (round);
end if;
if to_regclass('tenantry_outbox.kept_by_total') is null then
  create index kept_by_total on tenantry_outbox.kept (total);
end if;

-- The spans of time whose rows a node has lately put into the outbox. Other nodes leave them out.
-- The source ends with the node's time zone, because other rows may pass in another one.
if to_regclass('tenantry_outbox.looks') is null then
  create unlogged table tenantry_outbox.looks (source text, since timestamptz, until timestamptz)
  with (vacuum_truncate = false);
end if;
if to_regclass('tenantry_outbox.looks_in_order') is null then
  create index looks_in_order on tenantry_outbox.looks (until);
end if;

-- The times that the rows of the last 5,000 rounds have put into a column, or null if they are unknown.
if to_regclass('tenantry_outbox.written') is null then
  create unlogged table tenantry_outbox.written (
    round bigint, at timestamptz default clock_timestamp(), source text, name text, times text[]
  ) with (vacuum_truncate = false);
end if;
if to_regclass('tenantry_outbox.written_in_order') is null then
  create index written_in_order on tenantry_outbox.written (round);
end if;

-- The time at which a writer last left out its rows, and how far the rounds cover that (overflow.sql).
-- The suspects are the transactions that were open then, and had not ended at the last look.
if to_regclass('tenantry_outbox.covered') is null then
  create unlogged table tenantry_outbox.covered (last_skip bigint, suspects int8multirange)
  with (vacuum_truncate = false);
end if;
if to_regclass('tenantry_outbox.last_skip') is null then
  create sequence tenantry_outbox.last_skip owned by tenantry_outbox.covered.last_skip;
end if;

-- The last round, unless a restore has written it: its IDs may belong to another server.
create view tenantry_outbox.latest as
select round, xid, life, prepared, done, partial, since
from (select xmin as writer, * from tenantry_outbox.counter order by round desc, xid desc limit 1) c
where writer::text::bigint = xid % 4294967296;

-- The changes of each round. A forgotten round has changed everything.
create view tenantry_outbox.rounds as
select tenant, kind, round from tenantry_outbox.counter, unnest(tenants, kinds) as c(tenant, kind)
union all select '', '', round - 5000 from tenantry_outbox.latest;

{{news.sql}}
