declare
  own_timeout text := current_setting('lock_timeout');
  own_messages text := current_setting('client_min_messages');
  patience int; -- milliseconds
  steps text[]; -- statements that lock tables
  step text;
  busy text[] := '{}'; -- the steps that have failed, the last one first
  deadline timestamptz;
  targets regclass[]; -- the tables that get a trigger
  awaited int[] := '{}'; -- the processes of autovacuum that have not given way
  neighbors oid[]; -- the schemas of other outboxes
  keeper regnamespace; -- the outbox that records the rights
  rights jsonb[]; -- those that migrations have granted
  surplus jsonb[]; -- those to take back
  entry jsonb; -- one right
  changes text[];
  subject text; -- the part of the file that an error concerns
  advice text;
