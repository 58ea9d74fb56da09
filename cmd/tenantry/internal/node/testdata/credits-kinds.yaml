# In a simulated cluster, the operation "a" costs 1, and the balance of the user "a" is its version.
kinds:
  - name: credit-config
    class: critical
    ttl: 1h
    topics: [{name: prices}]
    event: {key: event.data.key}
    document: {key: doc.key, value: {cost: "1"}}
    origin: {one: "/{tenant}/costs/{key}", list: "/{tenant}/costs"}
  - name: credit-balance
    class: critical
    ttl: 1h
    topics: [{name: changes}]
    event: {key: event.data.key, value: {availableCredits: event.data.value}}
    document: {key: doc.key, version: doc.version, value: {availableCredits: doc.value}}
    origin: {one: "/{tenant}/balances/{key}", list: "/{tenant}/balances"}
  - name: silent
    class: reference
    ttl: 1h
    document: {version: doc.version, value: doc.value}
    origin: {one: "/{tenant}/silent/{key}"}
