  # A user's credits, as in the preset crm-live.
  - name: credit-balance
    class: critical
    topics: [{name: credit-balances, aliases: [credit-balance-changed]}]
    event:
      key: event.data.userId
      sets: type(event.data.availableCredits) in [int, double]
      value: {availableCredits: event.data.availableCredits}
    document:
      key: doc.userId
      version: doc.version
      valid: type(doc.availableCredits) in [int, double]
      value: {availableCredits: doc.availableCredits}
    origin:
      one: /api/tenants/{tenant}/users/{key}/credits
      list: /api/tenants/{tenant}/credit-balances
    ttl: TTL_credit-balance
    negative_ttl: NEGATIVE_TTL
    max_stale: STALE_credit-balance
