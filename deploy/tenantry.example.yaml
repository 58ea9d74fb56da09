# Every key of the configuration with its default. A file of your own needs
# only the keys that you change. Run a node with "tenantry serve --config FILE".
#
# Each key also has an environment variable: TENANTRY_LISTEN_RPC sets listen.rpc.
# "tenantry config check FILE" finds mistakes, and "tenantry config show" prints
# the effective configuration.

# this node
node:
  # unique name in the cluster; default: the host name
  name: ""
  # failure zone; the owners of a tenant are in different zones if possible
  zone: ""

# addresses to listen on, as host:port
listen:
  # Connect, gRPC, gRPC-Web, and REST
  rpc: 127.0.0.1:7070
  # health checks, metrics, profiles, and the console
  admin: 127.0.0.1:7071
  # membership, over TCP and UDP
  gossip: 127.0.0.1:7946
  # the Redis protocol, such as 127.0.0.1:7379; default: off
  resp: ""

# addresses under which other nodes reach this one, if they differ from listen
advertise:
  # default: listen.rpc; if that has no host, the host of the gossip
  rpc: ""
  # default: listen.gossip; if that has no host, a private IP address of this machine
  gossip: ""

# membership and its timeouts
cluster:
  # name of the cluster; nodes ignore other clusters
  label: tenantry
  # gossip addresses of some nodes of the cluster
  join: []
  # number of members that a new cluster waits for before its nodes become ready
  expect: 1
  # time between attempts to reach the join addresses again, which heals a split cluster
  rejoin_interval: 30s
  # maximum time that a joining node loads its tenants before it enters the ring
  warm_timeout: 30s
  # maximum time that a leaving node hands over its tenants; the grace period in Kubernetes must be some seconds longer
  drain_timeout: 25s
  # minimum time that a leaving node still serves, until load balancers notice that it is not ready
  drain_linger: 2s
  # encryption keys of the gossip, 16, 24, or 32 bytes in base64; the first one encrypts, all decrypt
  secret_keys: []
  # shared secret with which nodes authenticate to each other on the rpc port
  peer_secret: ""
  # encryption between nodes on the rpc port; all files are PEM
  tls:
    # file with the certificate of the node, for the name tenantry-node
    cert: ""
    # file with the key of the certificate
    key: ""
    # file with the authorities that must have signed the certificates of all nodes
    ca: ""

# distribution of tenants; must be the same on every node
ring:
  # number of partitions; should be prime
  partitions: 4099
  # number of points of each node on the ring
  virtual_nodes: 100
  # maximum load of a node, as a multiple of the average
  load: 1.25
  # number of owners of each tenant
  replicas: 2

# the bus that carries change events
redis:
  # standalone, sentinel, or cluster
  mode: standalone
  # the server, all sentinels, or some servers of the cluster; each is host:port, or a redis:// or rediss:// URL
  addresses: ['127.0.0.1:6379']
  # name of the master in sentinel mode
  master_name: ""
  # in cluster mode: events come by SPUBLISH, on channels such as crm:{123}:roles
  sharded: false
  # ACL user; default: the default user
  username: ""
  # password of the user
  password: ""
  # file that contains the password, instead of password
  password_file: ""
  # ACL user at the sentinels; default: the default user
  sentinel_username: ""
  # password at the sentinels
  sentinel_password: ""
  # file that contains that password, instead of sentinel_password
  sentinel_password_file: ""
  # encryption; all files are PEM
  tls:
    # encrypt the connections; a rediss:// address turns it on
    enabled: false
    # file with the trusted authorities; default: the system's
    ca: ""
    # file with the client certificate
    cert: ""
    # file with the key of the client certificate
    key: ""
    # expected name in the server's certificate; default: the host of each server
    server_name: ""
  # first part of each channel name, such as crm or prod:crm
  namespace: crm
  # time between heartbeats on each connection
  heartbeat: 1s
  # in standalone mode: time between new connections, which notice that the address leads to another master; 0s: each heartbeat
  dial_interval: 0s
  # number of subscriber connections; with sharded, the default is 16, and all nodes need the same
  connections: 2
  # whether a server that is not a master can be the bus; refuse or allow
  replica: refuse

# how fresh a FRESH answer is
coherence:
  # maximum time that a FRESH answer may lag behind a change; at least proof_ttl + 1s
  bound: 4s
  # how long a heartbeat proves that no event is missing; at least twice redis.heartbeat
  proof_ttl: 3s
  # maximum number of background reads of the origin per second: after an activation or a doubt, and before a TTL ends
  resync_per_second: 500

# the authoritative service
origin:
  # http or https URL; its path becomes a prefix of the kinds' paths; not needed if all kinds have postgres.query
  url: http://127.0.0.1:9000
  # timeout of one read from the moment it leaves, including the body; a caller's read may wait as long for a slot before
  timeout: 2s
  # time after which a STALE entry is served instead of waiting for the origin; 0s: never
  soft_timeout: 200ms
  # how long the origin may show a value that is older than its event, as a read replica does; 0s: never
  max_lag: 10s
  # how long a critical entry stays PROVISIONAL after its TTL, while the origin fails and the bus proves that no event is missing; 0s: not at all; with the preset saas, the default is 1h
  max_outage: 0s
  # bearer token
  token: ""
  # file that contains the token, instead of token
  token_file: ""
  # number of retries of a failed read
  retries: 2
  # maximum number of concurrent reads; a node sends fewer while the origin is full
  concurrency: 64
  # maximum size of one response; a list of several pages may have four times as much
  max_bytes: 8MiB
  # headers of each request, by name: a text, or {file: PATH} for a secret
  headers: {}
  # encryption of https connections; all files are PEM
  tls:
    # file with the trusted authorities; default: the system's
    ca: ""
    # file with the client certificate
    cert: ""
    # file with the key of the client certificate
    key: ""
    # expected name in the server's certificate; default: the host of the address
    server_name: ""
  # responses that mean that an item does not exist
  absent:
    # statuses of such responses; 200 stands for a document that is null or empty
    status: [404, 410]
    # json: only responses with JSON count, because a proxy's error page proves nothing; any: their body does not matter
    body: json
  # the database of the kinds with postgres.query or postgres.tables
  postgres:
    # URL of the primary, such as postgres://tenantry@db/app?sslmode=verify-full&sslrootcert=/etc/db/ca.pem; default: no database
    url: ""
    # file that contains the URL, instead of url
    url_file: ""
    # password of the user, instead of one in the URL
    password: ""
    # file that contains the password, instead of password
    password_file: ""
    # maximum number of connections for reads
    connections: 8
    # schema of the outbox, which begins with tenantry_; each cluster on a database needs its own
    outbox: tenantry_outbox
    # time between two looks at the outbox; a longer one spares the database, and shows a commit later, at most after the next proof
    poll: 20ms

# the kinds of data
kinds:
  # built-in set: crm; crm-live for an origin that lists and publishes balances; saas for one that also has shared wallets and plans; postgres for kinds that you describe with queries and items
  preset: crm
  # kinds file, instead of the preset
  file: ""
  # keys of single kinds, laid over the preset or file, such as {role: {ttl: 10m}, config: {enabled: false}}
  overrides: {}
  # also follow the aliases of topics
  aliases: true
  # statuses of users who may run operations, in upper or lower case
  active_statuses: [active]
  # fields of the publishers' events, as CEL expressions over event; "": no event has the field
  envelope:
    # ID of the event, for logs
    id: event.eventId
    # type of the event; if its last word is deleted, the item was removed
    type: event.eventType
    # tenant of the event, which must be the one of the channel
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
    # use a longer TTL if expired entries cause more than two misses per hit, and a shorter one above three hits per miss
    enabled: false
    # shortest TTL, as a multiple of the kind's ttl
    min: 0.25
    # longest TTL, as a multiple of the kind's ttl; the coherence promise uses this one
    max: 4

# the rules of decisions; must be the same on every node
decisions:
  # key of the balance that pays: user, account (that member of the user's status), or tenant (its name); with the preset saas, the default is account, and with postgres, tenant
  payer: user
  # an operation without a cost: deny or free; with the presets saas and postgres, the default is free
  unpriced: deny
  # the tenant's plan must cover the operation too; with the preset postgres, the default is true if the kind plan is described
  plan: false
  # a balance whose member unlimited is true covers any cost; with the presets saas and postgres, or a payer other than user, the default is true
  unlimited: false
  # decide each no again as current, so that payments and invitations work at once; with the preset postgres, the default is true
  confirm_no: false

# the guard of applications behind a reverse proxy
gateway:
  # the proxy that calls /v1/gateway: nginx, traefik, caddy, envoy, or ingress-nginx; default: that path is off
  proxy: ""
  # where a request names its tenant; set one key; default: the gateway decides for the user's only tenant
  tenant_from:
    # wildcard with the tenant in each guarded route, such as tenant for /orgs/{tenant}/leads
    wildcard: ""
    # header in which the client names the tenant, such as X-Tenant-Id
    header: ""
    # host with the tenant, such as {tenant}.example.com
    host: ""
  # token: the identity must name the tenant of the request; data: the user's status in that tenant decides, so IDs of users must be unique across tenants
  membership: token
  # header in which the proxy names the tenant; it must replace the client's own
  tenant_header: ""
  # header in which the proxy names the user; it must replace the client's own
  user_header: ""
  # verification of the end user's token, instead of the two headers
  jwt:
    # issuer of the tokens, their claim iss
    issuer: ""
    # name of the application in the tokens; of a list, a token needs one
    audience: ""
    # claim with the audience; client_id for Cognito
    audience_claim: aud
    # URL or file with the issuer's public keys
    jwks: ""
    # claim with the user's tenant, or with several if tenant_from is set; each claim may be a path such as app_metadata.tenant
    tenant_claim: tenants
    # claim with the user's ID
    user_claim: sub
  # cookie with the end user's token, for requests without a bearer token; the application must stop cross-site requests
  token_cookie: ""
  # what the requests of the application need, such as [{route: POST /leads, operation: crm.leads.create}]; a request without a route is refused; AuthZEN uses them too
  routes: []

# when tenants are active
tenants:
  # spelling of tenants in the names of channels; lower and upper fold the tenants of requests, tokens, and settings
  case: exact
  # tenants that are active from the start and never idle
  preload: []
  # time after the last request until a tenant is deactivated
  idle_timeout: 15m
  # path at the origin that answers 404 for an unknown tenant, such as /api/tenants/{tenant}; a node asks it once about a new tenant without data; default: such a tenant is deactivated after 30 s
  exists: ""

# resources of the node and of each tenant
limits:
  # maximum number of active tenants
  active_tenants: 100000
  # maximum number of tenants to activate per second
  activations_per_second: 1000
  # maximum memory of a tenant
  tenant_bytes: 16MiB
  # maximum memory of the process, at least 64MiB; 0B: the limit of the container less a tenth, or none
  memory: 0B
  # maximum memory of all tenants together, at least 1MiB; 0B: slightly less than half of limits.memory, or 1GiB without a limit
  node_bytes: 0B
  # maximum size of the values in all responses that clients have not read yet, of which a tenant may use half; messages in JSON count four times; 0B: an eighth of limits.memory, or 256MiB without a limit
  response_bytes: 0B
  # maximum number of requests of a tenant per second at each node; a batch counts its items; 0: no limit
  tenant_requests_per_second: 0
  # maximum number of requests of a tenant at once; 0: as many as in one second
  tenant_request_burst: 0
  # maximum number of concurrent origin reads of a tenant
  tenant_origin_concurrency: 8
  # maximum number of open watches of a tenant at each node
  tenant_watches: 10000
  # limits of single tenants, or of all whose names have a prefix, such as {acme: {tenant_bytes: 64MiB}, test-*: {tenant_requests_per_second: 100}}
  overrides: {}

# authentication of clients
auth:
  # none, tokens, or jwt
  mode: none
  # file with the tokens of mode tokens
  tokens_file: ""
  # verification of tokens in mode jwt
  jwt:
    # issuer of the tokens, their claim iss
    issuer: ""
    # name of this service in the tokens; of a list, a token needs one
    audience: ""
    # claim with the audience; client_id for Cognito
    audience_claim: aud
    # URL or file with the issuer's public keys
    jwks: ""
    # claim with the caller's tenants: a name, a number, a prefix with *, *, or a list of them; each claim may be a path such as app_metadata.tenant
    tenant_claim: tenants
    # claim with the caller's scopes: a list, or a text with spaces between them
    scope_claim: scope
    # scope that permits to list, invalidate, drop, and drain; reading needs none
    admin_scope: tenantry:admin
  # in mode none: serve the data of the console although listen.admin is not on loopback, as in a container; everybody who reaches that port can read every tenant and stop the node
  open_console: false

# access from browsers
cors:
  # allowed origins, such as https://app.example.com
  origins: []

# encryption of all ports for clients; all files are PEM
tls:
  # file with the certificate
  cert: ""
  # file with the key of the certificate
  key: ""
  # file with the authorities that must have signed client certificates
  client_ca: ""
  # whether clients of the rpc and resp ports show a certificate: none, request (optional), or require; default with client_ca: require if auth.mode is none, else request
  client_auth: ""

# logs, traces, and the audit
telemetry:
  # debug, info, warn, or error
  log_level: info
  # text or json
  log_format: text
  # URL of the OpenTelemetry collector that gets traces, such as http://collector:4318; default: no traces
  otlp_endpoint: ""
  # grpc or http/protobuf; default: grpc if otlp_endpoint has port 4317, else http/protobuf
  otlp_protocol: ""
  # share of the requests to record; a caller that sends a traceparent decides itself
  trace_sample_ratio: 0.01
  # maximum number of FRESH answers per second to compare with the origin; below it, a node compares one for every twelve decisions and reads; 0: off
  audit_per_second: 10
  # serve profiles at /debug/pprof/ of the admin port; they need an admin token for all tenants
  pprof: false
