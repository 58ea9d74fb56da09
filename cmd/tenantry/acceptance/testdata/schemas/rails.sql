set role app;
CREATE TABLE accounts (id bigserial PRIMARY KEY, status integer DEFAULT 0 NOT NULL, features jsonb,
  trial_ends_at timestamp(6) without time zone);
CREATE TABLE users (id bigserial PRIMARY KEY, email character varying NOT NULL, discarded_at timestamp(6));
CREATE TABLE account_users (id bigserial PRIMARY KEY, account_id bigint REFERENCES accounts,
  user_id bigint REFERENCES users, role integer DEFAULT 0);
CREATE INDEX index_accounts_on_trial_ends_at ON accounts (trial_ends_at);
CREATE INDEX index_users_on_discarded_at ON users (discarded_at);
CREATE INDEX index_account_users_on_account_id ON account_users (account_id);
CREATE INDEX index_account_users_on_user_id ON account_users (user_id);
CREATE UNIQUE INDEX index_account_users_on_user_id_and_account_id ON account_users (user_id, account_id);

insert into accounts values (1, 0, '["docs.*"]', '2999-01-01');
insert into users values (7, 'u7@example.com');
insert into account_users values (1, 1, 7, 0);
