# Every key of the configuration with its default. A file of your own needs
# only the keys that you change. Run a node with "tenantry serve --config FILE".
# A key is commented out if its default depends on others, such as kinds.preset.
#
# Each key also has an environment variable: TENANTRY_LISTEN_RPC sets listen.rpc.
# "tenantry config check FILE" finds mistakes, and "tenantry config show" prints
# the effective configuration.

# this node
node:
  # unique in the cluster; default: the host name
  name: ""
  # availability zone; a tenant's owners are in different zones if possible
  zone: ""

# addresses to listen on; a port may be a variable, as in :${PORT}
listen:
  # Connect, gRPC, gRPC-Web, and REST
  rpc: 127.0.0.1:7070
  # health checks, metrics, profiles, and the console
  admin: 127.0.0.1:7071
  # membership, over TCP and UDP; ignored with redis.mode none
  gossip: 127.0.0.1:7946
  # the Redis protocol, such as 127.0.0.1:7379; default: off
  resp: ""

# addresses at which other nodes reach this one
advertise:
  # default: listen.rpc; if that has no host, the host of the gossip address
  rpc: ""
  # default: listen.gossip; if that has no host, a private IP address
  gossip: ""

# how nodes find each other by gossip, join, and leave
cluster:
  # name of the cluster; nodes ignore other clusters
  label: tenantry
  # gossip addresses of some nodes (seeds)
  join: []
  # nodes that a new cluster waits for before it becomes ready
  expect: 1
  # time between attempts to rejoin, which end a split brain
  rejoin_interval: 30s
  # maximum time to load tenants before entering the ring
  warm_timeout: 30s
  # maximum time to hand over tenants in a graceful shutdown; Kubernetes' grace period must be some seconds longer
  drain_timeout: 25s
  # minimum time that a leaving node serves, so that load balancers can react
  drain_linger: 2s
  # gossip keys of 16, 24, or 32 bytes in base64; the first encrypts, all decrypt
  secret_keys: []
  # authenticates nodes to each other on the rpc port
  peer_secret: ""
  # encryption between nodes on the rpc port; all files are PEM
  tls:
    # certificate between nodes, for the name tenantry-node
    cert: ""
    # the certificate's key
    key: ""
    # CAs that sign the nodes' certificates
    ca: ""

# the consistent-hash ring; all keys except ring.replicas must be the same on every node
ring:
  # number of partitions; should be prime
  partitions: 4099
  # points of each node on the ring
  virtual_nodes: 100
  # maximum load of a node, as a multiple of the average
  load: 1.25
  # owners of each tenant (the replication factor)
  replicas: 2

# the Redis whose pub/sub carries change events
redis:
  # standalone, sentinel, cluster, or none: a replica that follows only PostgreSQL, without Redis and gossip
  mode: standalone
  # the server, all sentinels, or some cluster servers, also as redis:// or rediss:// URLs, or as ${NAME} of a variable
  addresses: ['127.0.0.1:6379']
  # the master in sentinel mode
  master_name: ""
  # in cluster mode: events come by SPUBLISH, on channels such as crm:{123}:roles
  sharded: false
  # ACL user; default: the default user
  username: ""
  # the user's password
  password: ""
  # file with the password
  password_file: ""
  # ACL user at the sentinels; default: the default user
  sentinel_username: ""
  # password at the sentinels
  sentinel_password: ""
  # file with that password
  sentinel_password_file: ""
  # encryption; all files are PEM
  tls:
    # encrypt the connections; a rediss:// address turns it on
    enabled: false
    # trusted CAs; default: the system's
    ca: ""
    # client certificate
    cert: ""
    # the certificate's key
    key: ""
    # name in the server's certificate; default: its host
    server_name: ""
  # first part of each channel name, such as crm or prod:crm
  namespace: crm
  # time between heartbeats on each connection
  heartbeat: 1s
  # in standalone mode: time between new connections, which detect a changed master; 0s: each heartbeat
  dial_interval: 0s
  # subscriber connections; with sharded, the default is 16, and all nodes must agree
  # connections: 2
  # refuse or allow a Redis replica as the source of events
  replica: refuse

# consistency: how far behind an answer may be
coherence:
  # the staleness bound: maximum lag of a FRESH answer; at least proof_ttl + 1s
  bound: 4s
  # how long a heartbeat proves that no event is missing; at least twice redis.heartbeat
  proof_ttl: 3s
  # the grace period: while the origin fails, a value stays PROVISIONAL this long after it was last known to be correct; a revoked permission can last as long
  grace: 0s
  # maximum rate of background origin reads: after activations and doubts, and before TTLs end
  resync_per_second: 500

# the source of truth: your HTTP service or PostgreSQL database
origin:
  # base of the kinds' paths, or ${NAME} of a variable; not needed if all kinds have postgres.query
  # url: http://127.0.0.1:9000
  # timeout of one read, including the body; waiting for a slot may take as long again
  timeout: 2s
  # how long a read waits for the origin before it gets a STALE reference entry; 0s: no such fallback
  soft_timeout: 200ms
  # how long the origin may lag behind an event, as a read replica does; 0s: never
  max_lag: 10s
  # how long an expired critical entry stays PROVISIONAL while the origin fails and no event is missing; default with the presets saas and postgres: 1h
  # max_outage: 0s
  # bearer token
  token: ""
  # file with the token
  token_file: ""
  # retries of a failed read
  retries: 2
  # maximum concurrent reads; fewer while the origin is overloaded
  concurrency: 64
  # maximum size of a response; a paged list may have four times as much
  max_bytes: 8MiB
  # headers of each request, by name: a text, or {file: PATH} for a secret
  headers: {}
  # encryption of https connections; all files are PEM
  tls:
    # trusted CAs; default: the system's
    ca: ""
    # client certificate
    cert: ""
    # the certificate's key
    key: ""
    # name in the server's certificate; default: its host
    server_name: ""
  # responses that mean that an item does not exist
  absent:
    # statuses that mean that an item does not exist; 200 stands for a document that is null or empty
    status: [404, 410]
    # json: such a response must have a JSON body, so that a proxy's error page does not count; any: the body does not matter
    body: json
  # the database of the kinds with postgres.query or postgres.tables
  postgres:
    # the primary, such as postgres://tenantry@db/app?sslmode=verify-full&sslrootcert=/etc/db/ca.pem, or ${NAME} of a variable
    url: ""
    # file with the URL
    url_file: ""
    # password, instead of one in the URL
    password: ""
    # file with the password
    password_file: ""
    # most connections for reads; default: a tenth of those that the server allows, from 2 to 8
    # connections: 8
    # schema of the outbox, beginning with tenantry_; each cluster needs its own
    outbox: tenantry_outbox
    # privileges of the nodes' role: columns (only those in use), or tables (the whole tables in use, which also covers a column that a migration replaces)
    grants: columns
    # time between polls of the outbox; a longer time delays commits, at most until the next proof; default with the preset postgres: 250ms
    # poll: 20ms
    # make half as many regular proofs while Redis is healthy; default with the preset postgres, unless poll is set: true
    # relaxed_proofs: false

# the kinds of data
kinds:
  # built-in kinds: crm, crm-events (adds published balances), crm-live (also lists them), saas (also shared wallets and plans), or postgres (your queries and items)
  preset: crm
  # kinds file, instead of the preset
  file: ""
  # changes to single kinds, such as {role: {ttl: 10m}, config: {enabled: false}}
  overrides: {}
  # also subscribe to the aliases of topics
  aliases: true
  # statuses of users who may run operations, in any letter case
  active_statuses: [active]
  # fields of the publishers' events, as CEL expressions over event; "": no event has the field
  envelope:
    # ID of the event, for logs
    id: event.eventId
    # type of the event; if its last word is deleted, the item was removed
    type: event.eventType
    # tenant of the event, which must match the channel
    tenant: event.tenantId
    # version of the item, which rises with each change
    version: event.version
    # publisher that counts the sequence
    source: event.source
    # number that rises by one with each event of a source on a channel
    sequence: event.sequence
    # time of the change, for tenantry_event_lag_seconds
    occurred_at: event.occurredAt
    # whether the item was removed
    deleted: event.deleted
    # object with the key and the value of the item; expressions of kinds see it as event.data
    data: event.data
    # data before the change; if its key differs, the item with that key was removed
    previous: ""
  # adapt the TTL of reference kinds to the reads of each tenant
  adaptive_ttl:
    # lengthen a reference kind's TTL above two misses per hit, and shorten it above three hits per miss
    enabled: false
    # shortest TTL, as a multiple of the kind's ttl
    min: 0.25
    # longest TTL, as a multiple of the kind's ttl; a change without an event can stay unseen about that long
    max: 4

# the rules of decisions; must be the same on every node
decisions:
  # key of the paying balance: user, account (from the user's status), or tenant; default with the preset saas: account, with postgres: tenant
  # payer: user
  # an operation without a cost: deny or free; default with saas and postgres: free
  # unpriced: deny
  # the tenant's plan (its entitlements) must cover the operation; default with a kind plan, as in saas: true
  # plan: false
  # a balance marked unlimited covers any cost; default with saas, postgres, or a payer other than user: true
  # unlimited: false
  # look for newer data before each denial, so a new permission counts at once; default with postgres: true
  # confirm_no: false

# authorization at a reverse proxy or API gateway
gateway:
  # caller of /v1/gateway: nginx, traefik, caddy, envoy, or ingress-nginx; default: off
  proxy: ""
  # where a request names its tenant; set one key; default: the route's wildcard {tenant}, or else the user's only tenant
  tenant_from:
    # wildcard that holds the tenant in each guarded route, such as tenant for /orgs/{tenant}/leads
    wildcard: ""
    # the client's header with the tenant, such as X-Tenant-Id
    header: ""
    # host with the tenant, such as {tenant}.example.com
    host: ""
  # token: the identity must name the request's tenant; data: the user's status in that tenant decides, so user IDs must be unique across tenants
  membership: token
  # the proxy's header with the tenant; it must replace the client's
  tenant_header: ""
  # the proxy's header with the user; it must replace the client's
  user_header: ""
  # verification of the end user's token, instead of the two headers
  jwt:
    # issuer of the JWTs (the claim iss), such as your OIDC provider
    issuer: ""
    # accepted audiences of the application; a token needs one
    audience: ""
    # claim with the audience; client_id for Cognito
    audience_claim: aud
    # URL or file with the issuer's public keys (JWKS)
    jwks: ""
    # claim or path with the user's tenant; if it has several, the request must name one
    tenant_claim: tenants
    # claim with the user's ID
    user_claim: sub
  # cookie that may replace the bearer token; the application must prevent CSRF
  token_cookie: ""
  # dry run (shadow mode): log each request that would be blocked, and let it pass without a tenant or user; needs telemetry.decision_log
  report_only: false
  # routes of the gateway and AuthZEN, such as [{route: POST /leads, operation: crm.leads.create}]; other requests are rejected
  routes: []

# when tenants are active
tenants:
  # spelling of tenants in channels; lower and upper convert those in requests, tokens, and settings
  case: exact
  # tenants that are active from the start and never idle
  preload: []
  # time without requests until a tenant is deactivated; at most 15m on a nearly full node
  idle_timeout: 2h
  # origin path that answers 404 for an unknown tenant, such as /api/tenants/{tenant}; without it, a new tenant without data is deactivated after 30 s
  exists: ""

# memory limits and rate limits of the node and of each tenant
limits:
  # maximum active tenants
  active_tenants: 100000
  # maximum rate of activations
  activations_per_second: 1000
  # maximum memory of a tenant
  tenant_bytes: 16MiB
  # maximum memory of the process, at least 64MiB; 0B: nine tenths of the container's limit, if any
  memory: 0B
  # maximum memory of all tenants, at least 1MiB; 0B: nearly half of limits.memory, or 1GiB without it
  node_bytes: 0B
  # maximum size of the values in unread responses, where JSON counts four times; 0B: an eighth of limits.memory, or 256MiB without it
  response_bytes: 0B
  # maximum memory of the hot cache, which answers reads and decisions that a node would often forward; 0B: off; the default is at most 1/32 of limits.memory
  # hot_bytes: 32MiB
  # a tenant's rate limit at each node; 0: no limit
  tenant_requests_per_second: 0
  # a tenant's maximum burst; 0: the requests of one second
  tenant_request_burst: 0
  # a tenant's maximum concurrent origin reads; 0: 8, and more for callers while the origin answers within a quarter of origin.timeout and half of origin.concurrency is free
  tenant_origin_concurrency: 0
  # a tenant's maximum watches at each node
  tenant_watches: 10000
  # limits by name or prefix, such as {test-*: {tenant_bytes: 64MiB}}
  overrides: {}

# authentication of clients
auth:
  # none, tokens, or jwt
  mode: none
  # file with the tokens, if auth.mode is tokens
  tokens_file: ""
  # verification of tokens in mode jwt
  jwt:
    # issuer of the JWTs (the claim iss), such as your OIDC provider
    issuer: ""
    # accepted audiences of this service; a token needs one
    audience: ""
    # claim with the audience; client_id for Cognito
    audience_claim: aud
    # URL or file with the issuer's public keys (JWKS)
    jwks: ""
    # claim or path with the caller's tenants: names, numbers, prefixes such as acme-*, or *
    tenant_claim: tenants
    # claim with the scopes, as a list or separated by spaces
    scope_claim: scope
    # scope to list, invalidate, drop, audit, and drain; reading needs none
    admin_scope: tenantry:admin
  # in mode none: serve the console's data beyond loopback; everybody who reaches listen.admin can then read every tenant and stop the node
  open_console: false

# cross-origin access from browsers (CORS)
cors:
  # allowed origins, such as https://app.example.com
  origins: []

# encryption (TLS and mTLS) of all ports for clients; all files are PEM
tls:
  # the node's certificate
  cert: ""
  # the certificate's key
  key: ""
  # CAs that sign client certificates (mTLS)
  client_ca: ""
  # client certificates on the rpc and resp ports: none, request (optional), or require. With client_ca, the default is request. If auth.mode is also none, it is require
  client_auth: ""

# logs, traces, and the audit
telemetry:
  # debug, info, warn, or error
  log_level: info
  # text or json
  log_format: text
  # decisions to log to the standard output: none, refused (all that are not allowed), or all
  decision_log: none
  # OpenTelemetry collector, such as http://collector:4318; default: no traces
  otlp_endpoint: ""
  # grpc or http/protobuf; default: grpc if otlp_endpoint has port 4317, else http/protobuf
  otlp_protocol: ""
  # share of requests to trace, unless their traceparent decides
  trace_sample_ratio: 0.01
  # maximum rate of comparing FRESH answers with the origin; 0: off
  audit_per_second: 10
  # serve /debug/pprof/ on the admin port, to admins of all tenants
  pprof: false
  # also serve /metrics and the details of /readyz on the rpc port, to the same tokens as on the admin port
  on_rpc_port: false
