# The kinds of a simulated cluster.
kinds:
  - name: cost
    class: critical
    ttl: 1h
    topics: [{name: changes}]
    event: {key: event.data.key, value: event.data.value}
    document: {key: doc.key, version: doc.version, value: doc.value}
    origin: {one: "/{tenant}/costs/{key}", list: "/{tenant}/costs"}
  - name: user
    class: reference
    ttl: 1h
    topics: [{name: changes}, {name: users}]
    event: {key: event.data.key}
    document: {version: doc.version, value: doc.value}
    origin: {one: "/{tenant}/users/{key}"}
