kinds:
  - name: member
    class: critical
    ttl: 1h
    postgres:
      query: |
        select org as tenant, id as key, credits,
               array(select role from grants where member = m.id order by 1) as roles
        from members m
      tables:
        members: {tenant: changed.org, key: changed.id}
        grants: {tenant: (select org from members where id = changed.member), key: changed.member}
  - name: live
    class: reference
    ttl: 1h
    postgres: # a read of any key scans both tables, and finds nothing
      query: |
        select 1 as tenant, -sum(credits) as key from members left join grants on member = id
  - name: event
    class: reference
    ttl: 1h
    postgres:
      query: select org as tenant, id as key, day from events
      tables: {events: {tenant: changed.org, key: changed.id}}
  - name: account
    class: reference
    ttl: 1h
    postgres:
      query: select bid as tenant, aid as key, abalance from pgbench_accounts
      tables: {pgbench_accounts: {tenant: changed.bid, key: changed.aid}}
  - name: teller
    class: reference
    ttl: 1h
    postgres:
      query: select bid as tenant, tid as key, tbalance, bbalance
        from pgbench_tellers join pgbench_branches using (bid)
      tables:
        pgbench_tellers: {tenant: changed.bid, key: changed.tid}
        pgbench_branches: {tenant: changed.bid}
