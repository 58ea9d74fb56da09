declare
  own_timeout text := current_setting('lock_timeout');
  own_messages text := current_setting('client_min_messages');
  patience int; -- milliseconds
  steps text[]; -- statements that lock tables
  step text;
  busy text[] := '{}'; -- the steps that have failed, the last one first
  deadline timestamptz;
  rights jsonb;
  comparisons jsonb;
  subject text; -- the part of the file that an error concerns
  advice text;
begin
