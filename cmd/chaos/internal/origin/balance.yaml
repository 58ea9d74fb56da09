  # A user's credits. They change with use, hence the short time.
  - name: credit-balance
    class: reference
    topics: [{name: credit-balances, aliases: [credit-balance-changed]}]
    event: {key: event.data.userId}
    document: {key: doc.userId, valid: "type(doc.availableCredits) in [int, double]"}
    origin: {one: "/api/tenants/{tenant}/users/{key}/credits"}
    ttl: TTL_credit-balance
    negative_ttl: 5s
    max_stale: STALE_credit-balance
