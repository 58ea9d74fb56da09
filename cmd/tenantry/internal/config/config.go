package config

import (
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/outbox"
)

// Config is the configuration of a node. Each doc tag is the reference of its key: it appears in
// docs/configuration.md and in the example file.
type Config struct {
	Node      Node      `yaml:"node" doc:"this node"`
	Listen    Listen    `yaml:"listen" doc:"addresses to listen on; a port may be a variable, as in :${PORT}"`
	Advertise Advertise `yaml:"advertise" doc:"addresses at which other nodes reach this one"`
	Cluster   Cluster   `yaml:"cluster" doc:"how nodes find each other by gossip, join, and leave"`
	Ring      Ring      `yaml:"ring" doc:"the consistent-hash ring; all keys except ring.replicas must be the same on every node"`
	Redis     Redis     `yaml:"redis" doc:"the Redis whose pub/sub carries change events"`
	Coherence Coherence `yaml:"coherence" doc:"consistency: how far behind an answer may be"`
	Origin    Origin    `yaml:"origin" doc:"the source of truth: your HTTP service or PostgreSQL database"`
	Kinds     Kinds     `yaml:"kinds" doc:"the kinds of data"`
	Decisions Decisions `yaml:"decisions" doc:"the rules of decisions; must be the same on every node"`
	Gateway   Gateway   `yaml:"gateway" doc:"authorization at a reverse proxy or API gateway"`
	Tenants   Tenants   `yaml:"tenants" doc:"when tenants are active"`
	Limits    Limits    `yaml:"limits" doc:"memory limits and rate limits of the node and of each tenant"`
	Auth      Auth      `yaml:"auth" doc:"authentication of clients"`
	CORS      CORS      `yaml:"cors" doc:"cross-origin access from browsers (CORS)"`
	TLS       TLS       `yaml:"tls" doc:"encryption (TLS and mTLS) of all ports for clients; all files are PEM"`
	Telemetry Telemetry `yaml:"telemetry" doc:"logs, traces, and the audit"`

	// Slips warn of the typing mistakes in the values of the file. This is not a key.
	Slips []string
	// IsDev says that [Dev.Load] has read the file. This is not a key.
	IsDev bool
	// LocalOnly refuses requests whose Host is not a loopback name. This is not a key.
	LocalOnly bool
	// Ignored lists the entries of [Options.Ignore] that were set. This is not a key.
	Ignored []string
}

// Node identifies the node.
type Node struct {
	Name string `yaml:"name" doc:"unique in the cluster; default: the host name"`
	Zone string `yaml:"zone" doc:"availability zone; a tenant's owners are in different zones if possible"`
}

// Listen has the addresses of the node's ports.
type Listen struct {
	RPC    Address `yaml:"rpc" doc:"Connect, gRPC, gRPC-Web, and REST"`
	Admin  Address `yaml:"admin" doc:"health checks, metrics, profiles, and the console"`
	Gossip Address `yaml:"gossip" doc:"membership, over TCP and UDP; ignored with redis.mode none"`
	RESP   Address `yaml:"resp" doc:"the Redis protocol, such as 127.0.0.1:7379; default: off"`
}

// Advertise has the addresses under which other nodes reach this one.
type Advertise struct {
	RPC    Address `yaml:"rpc" doc:"default: listen.rpc; if that has no host, the host of the gossip address"`
	Gossip Address `yaml:"gossip" doc:"default: listen.gossip; if that has no host, a private IP address"`
}

// Cluster configures membership.
type Cluster struct {
	Label          string        `yaml:"label" doc:"name of the cluster; nodes ignore other clusters"`
	Join           []Address     `yaml:"join" doc:"gossip addresses of some nodes (seeds)"`
	Expect         int           `yaml:"expect" min:"1" max:"1000" doc:"nodes that a new cluster waits for before it becomes ready"`
	RejoinInterval time.Duration `yaml:"rejoin_interval" min:"1s" max:"1h" doc:"time between attempts to rejoin, which end a split brain"`
	WarmTimeout    time.Duration `yaml:"warm_timeout" min:"0s" max:"1h" doc:"maximum time to load tenants before entering the ring"`
	DrainTimeout   time.Duration `yaml:"drain_timeout" min:"0s" max:"1h" doc:"maximum time to hand over tenants in a graceful shutdown; Kubernetes' grace period must be some seconds longer"`
	DrainLinger    time.Duration `yaml:"drain_linger" min:"0s" max:"10m" doc:"minimum time that a leaving node serves, so that load balancers can react"`
	SecretKeys     []GossipKey   `yaml:"secret_keys" doc:"gossip keys of 16, 24, or 32 bytes in base64; the first encrypts, all decrypt"`
	PeerSecret     Secret        `yaml:"peer_secret" doc:"authenticates nodes to each other on the rpc port"`
	TLS            ClusterTLS    `yaml:"tls" doc:"encryption between nodes on the rpc port; all files are PEM"`
}

// ClusterTLS configures the encryption between nodes.
type ClusterTLS struct {
	Cert File `yaml:"cert" doc:"certificate between nodes, for the name tenantry-node"`
	Key  File `yaml:"key" doc:"the certificate's key"`
	CA   File `yaml:"ca" doc:"CAs that sign the nodes' certificates"`
}

// Ring configures the consistent hash ring.
type Ring struct {
	Partitions   int     `yaml:"partitions" min:"1" max:"65536" doc:"number of partitions; should be prime"`
	VirtualNodes int     `yaml:"virtual_nodes" min:"1" max:"1000" doc:"points of each node on the ring"`
	Load         float64 `yaml:"load" min:"1.01" max:"10" doc:"maximum load of a node, as a multiple of the average"`
	Replicas     int     `yaml:"replicas" min:"1" max:"10" doc:"owners of each tenant (the replication factor)"`
}

// Redis configures the bus.
type Redis struct {
	Mode                 string         `yaml:"mode" oneof:"standalone|sentinel|cluster|none" doc:"standalone, sentinel, cluster, or none: a replica that follows only PostgreSQL, without Redis and gossip"`
	Addresses            []RedisAddress `yaml:"addresses" doc:"the server, all sentinels, or some cluster servers, also as redis:// or rediss:// URLs, or as ${NAME} of a variable"`
	MasterName           string         `yaml:"master_name" doc:"the master in sentinel mode"`
	Sharded              bool           `yaml:"sharded" doc:"in cluster mode: events come by SPUBLISH, on channels such as crm:{123}:roles"`
	Username             string         `yaml:"username" doc:"ACL user; default: the default user"`
	Password             Secret         `yaml:"password" doc:"the user's password"`
	PasswordFile         File           `yaml:"password_file" doc:"file with the password"`
	SentinelUsername     string         `yaml:"sentinel_username" doc:"ACL user at the sentinels; default: the default user"`
	SentinelPassword     Secret         `yaml:"sentinel_password" doc:"password at the sentinels"`
	SentinelPasswordFile File           `yaml:"sentinel_password_file" doc:"file with that password"`
	TLS                  RedisTLS       `yaml:"tls" doc:"encryption; all files are PEM"`
	Namespace            string         `yaml:"namespace" doc:"first part of each channel name, such as crm or prod:crm"`
	Heartbeat            time.Duration  `yaml:"heartbeat" min:"100ms" max:"1m" doc:"time between heartbeats on each connection"`
	DialInterval         time.Duration  `yaml:"dial_interval" min:"0s" max:"1h" doc:"in standalone mode: time between new connections, which detect a changed master; 0s: each heartbeat"`
	Connections          int            `yaml:"connections" default:"varies" min:"1" max:"64" doc:"subscriber connections; with sharded, the default is 16, and all nodes must agree"`
	Replica              string         `yaml:"replica" oneof:"refuse|allow" doc:"refuse or allow a Redis replica as the source of events"`

	// DatabaseVariable names a variable such as REDIS_DB, which has no effect. This is not a key.
	DatabaseVariable string
	// URLVariable names a variable such as REDIS_URL if no setting names a host. This is not a key.
	URLVariable string
}

// RedisTLS configures the encryption of the bus.
type RedisTLS struct {
	Enabled    bool   `yaml:"enabled" doc:"encrypt the connections; a rediss:// address turns it on"`
	CA         File   `yaml:"ca" doc:"trusted CAs; default: the system's"`
	Cert       File   `yaml:"cert" doc:"client certificate"`
	Key        File   `yaml:"key" doc:"the certificate's key"`
	ServerName string `yaml:"server_name" doc:"name in the server's certificate; default: its host"`
}

// Coherence configures the promise of FRESH answers.
type Coherence struct {
	Bound           time.Duration `yaml:"bound" min:"1s" max:"1h" doc:"the staleness bound: maximum lag of a FRESH answer; at least proof_ttl + 1s"`
	ProofTTL        time.Duration `yaml:"proof_ttl" min:"200ms" max:"1h" doc:"how long a heartbeat proves that no event is missing; at least twice redis.heartbeat"`
	Grace           time.Duration `yaml:"grace" min:"0s" max:"8760h" doc:"the grace period: while the origin fails, a value stays PROVISIONAL this long after it was last known to be correct; a revoked permission can last as long"`
	ResyncPerSecond int           `yaml:"resync_per_second" min:"1" max:"1000000" doc:"maximum rate of background origin reads: after activations and doubts, and before TTLs end"`
}

// Origin configures the authoritative service.
type Origin struct {
	URL         URL           `yaml:"url" default:"varies" doc:"base of the kinds' paths, or ${NAME} of a variable; not needed if all kinds have postgres.query"`
	Timeout     time.Duration `yaml:"timeout" min:"1ms" max:"5m" doc:"timeout of one read, including the body; waiting for a slot may take as long again"`
	SoftTimeout time.Duration `yaml:"soft_timeout" min:"0s" max:"5m" doc:"how long a read waits for the origin before it gets a STALE reference entry; 0s: no such fallback"`
	MaxLag      time.Duration `yaml:"max_lag" min:"0s" max:"1h" doc:"how long the origin may lag behind an event, as a read replica does; 0s: never"`
	MaxOutage   time.Duration `yaml:"max_outage" default:"varies" min:"0s" max:"8760h" doc:"how long an expired critical entry stays PROVISIONAL while the origin fails and no event is missing; default with the presets saas and postgres: 1h"`
	Token       Secret        `yaml:"token" doc:"bearer token"`
	TokenFile   File          `yaml:"token_file" doc:"file with the token"`
	Retries     int           `yaml:"retries" min:"0" max:"10" doc:"retries of a failed read"`
	Concurrency int           `yaml:"concurrency" min:"1" max:"10000" doc:"maximum concurrent reads; fewer while the origin is overloaded"`
	MaxBytes    Size          `yaml:"max_bytes" min:"1KiB" max:"1GiB" doc:"maximum size of a response; a paged list may have four times as much"`
	Headers     kinds.Headers `yaml:"headers" doc:"headers of each request, by name: a text, or {file: PATH} for a secret"`
	TLS         ClientTLS     `yaml:"tls" doc:"encryption of https connections; all files are PEM"`
	Absent      kinds.Absent  `yaml:"absent" doc:"responses that mean that an item does not exist"`
	Postgres    Postgres      `yaml:"postgres" doc:"the database of the kinds with postgres.query or postgres.tables"`

	// HasDefaultURL says that nobody has set URL, although there is a database. This is not a key.
	HasDefaultURL bool
}

// ClientTLS configures encrypted connections to a server.
type ClientTLS struct {
	CA         File   `yaml:"ca" doc:"trusted CAs; default: the system's"`
	Cert       File   `yaml:"cert" doc:"client certificate"`
	Key        File   `yaml:"key" doc:"the certificate's key"`
	ServerName string `yaml:"server_name" doc:"name in the server's certificate; default: its host"`
}

// Kinds selects the kinds of data.
type Kinds struct {
	Preset         string          `yaml:"preset" doc:"built-in kinds: crm, crm-events (adds published balances), crm-live (also lists them), saas (also shared wallets and plans), or postgres (your queries and items)"`
	File           File            `yaml:"file" doc:"kinds file, instead of the preset"`
	Overrides      kinds.Overrides `yaml:"overrides" doc:"changes to single kinds, such as {role: {ttl: 10m}, config: {enabled: false}}"`
	Aliases        bool            `yaml:"aliases" doc:"also subscribe to the aliases of topics"`
	ActiveStatuses []string        `yaml:"active_statuses" doc:"statuses of users who may run operations, in any letter case"`
	Envelope       kinds.Envelope  `yaml:"envelope" doc:"fields of the publishers' events, as CEL expressions over event; \"\": no event has the field"`
	AdaptiveTTL    AdaptiveTTL     `yaml:"adaptive_ttl" doc:"adapt the TTL of reference kinds to the reads of each tenant"`

	// TenantCase is tenants.case if that folds names, for the tenants within events.
	TenantCase kinds.Case
	// TenantInHeader says that origin.headers has {tenant}.
	TenantInHeader bool
	// IsDraft accepts queries that still lack their tables.
	IsDraft bool
	// OmitsHeaderFiles leaves out the headers whose values are in files.
	OmitsHeaderFiles bool
}

// AdaptiveTTL bounds the TTL that a node chooses for each tenant and reference kind.
type AdaptiveTTL struct {
	Enabled bool    `yaml:"enabled" doc:"lengthen a reference kind's TTL above two misses per hit, and shorten it above three hits per miss"`
	Min     float64 `yaml:"min" min:"0.01" max:"1" doc:"shortest TTL, as a multiple of the kind's ttl"`
	Max     float64 `yaml:"max" min:"1" max:"100" doc:"longest TTL, as a multiple of the kind's ttl; a change without an event can stay unseen about that long"`
}

// Tenants configures when tenants are active.
type Tenants struct {
	Case        kinds.Case    `yaml:"case" oneof:"exact|lower|upper" doc:"spelling of tenants in channels; lower and upper convert those in requests, tokens, and settings"`
	Preload     []string      `yaml:"preload" doc:"tenants that are active from the start and never idle"`
	IdleTimeout time.Duration `yaml:"idle_timeout" min:"1s" max:"8760h" doc:"time without requests until a tenant is deactivated; at most 15m on a nearly full node"`
	Exists      string        `yaml:"exists" doc:"origin path that answers 404 for an unknown tenant, such as /api/tenants/{tenant}; without it, a new tenant without data is deactivated after 30 s"`
}

// Limits bounds the resources of a node and of each tenant.
type Limits struct {
	ActiveTenants           int                 `yaml:"active_tenants" min:"1" max:"10000000" doc:"maximum active tenants"`
	ActivationsPerSecond    int                 `yaml:"activations_per_second" min:"1" max:"1000000" doc:"maximum rate of activations"`
	TenantBytes             Size                `yaml:"tenant_bytes" min:"64KiB" max:"1TiB" doc:"maximum memory of a tenant"`
	Memory                  Size                `yaml:"memory" min:"0B" max:"64TiB" doc:"maximum memory of the process, at least 64MiB; 0B: nine tenths of the container's limit, if any"`
	NodeBytes               Size                `yaml:"node_bytes" min:"0B" max:"16TiB" doc:"maximum memory of all tenants, at least 1MiB; 0B: nearly half of limits.memory, or 1GiB without it"`
	ResponseBytes           Size                `yaml:"response_bytes" min:"0B" max:"1TiB" doc:"maximum size of the values in unread responses, where JSON counts four times; 0B: an eighth of limits.memory, or 256MiB without it"`
	HotBytes                Size                `yaml:"hot_bytes" default:"varies" min:"0B" max:"1TiB" doc:"maximum memory of the hot cache, which answers reads and decisions that a node would often forward; 0B: off; the default is at most 1/32 of limits.memory"`
	TenantRequestsPerSecond int                 `yaml:"tenant_requests_per_second" min:"0" max:"10000000" doc:"a tenant's rate limit at each node; 0: no limit"`
	TenantRequestBurst      int                 `yaml:"tenant_request_burst" min:"0" max:"10000000" doc:"a tenant's maximum burst; 0: the requests of one second"`
	TenantOriginConcurrency int                 `yaml:"tenant_origin_concurrency" min:"0" max:"10000" doc:"a tenant's maximum concurrent origin reads; 0: 8, and more for callers while the origin answers within a quarter of origin.timeout and half of origin.concurrency is free"`
	TenantWatches           int                 `yaml:"tenant_watches" min:"1" max:"10000000" doc:"a tenant's maximum watches at each node"`
	Overrides               map[string]Override `yaml:"overrides" doc:"limits by name or prefix, such as {test-*: {tenant_bytes: 64MiB}}"`
}

// Override replaces limits of one tenant, or of those with a prefix. A nil field keeps the limit of
// the next shorter prefix, or the general one.
type Override struct {
	TenantBytes             *Size `yaml:"tenant_bytes" min:"64KiB" max:"1TiB" doc:"maximum memory"`
	TenantRequestsPerSecond *int  `yaml:"tenant_requests_per_second" min:"0" max:"10000000" doc:"rate limit; 0: no limit"`
	TenantRequestBurst      *int  `yaml:"tenant_request_burst" min:"0" max:"10000000" doc:"maximum burst; 0: the requests of one second"`
	TenantOriginConcurrency *int  `yaml:"tenant_origin_concurrency" min:"0" max:"10000" doc:"maximum concurrent origin reads; 0: 8, and more while the node has room and the origin is fast"`
}

// Auth configures the authentication of clients.
type Auth struct {
	Mode       string `yaml:"mode" oneof:"none|tokens|jwt" doc:"none, tokens, or jwt"`
	TokensFile File   `yaml:"tokens_file" doc:"file with the tokens, if auth.mode is tokens"`
	JWT        JWT    `yaml:"jwt" doc:"verification of tokens in mode jwt"`

	OpenConsole bool `yaml:"open_console" doc:"in mode none: serve the console's data beyond loopback; everybody who reaches listen.admin can then read every tenant and stop the node"`
}

// JWT configures the verification of signed tokens.
type JWT struct {
	Issuer        string           `yaml:"issuer" doc:"issuer of the JWTs (the claim iss), such as your OIDC provider"`
	Audience      strictyaml.Texts `yaml:"audience" doc:"accepted audiences of this service; a token needs one"`
	AudienceClaim string           `yaml:"audience_claim" doc:"claim with the audience; client_id for Cognito"`
	JWKS          FileOrURL        `yaml:"jwks" doc:"URL or file with the issuer's public keys (JWKS)"`
	TenantClaim   string           `yaml:"tenant_claim" doc:"claim or path with the caller's tenants: names, numbers, prefixes such as acme-*, or *"`
	ScopeClaim    string           `yaml:"scope_claim" doc:"claim with the scopes, as a list or separated by spaces"`
	AdminScope    string           `yaml:"admin_scope" doc:"scope to list, invalidate, drop, audit, and drain; reading needs none"`
}

// CORS configures the access from browsers.
type CORS struct {
	Origins []string `yaml:"origins" doc:"allowed origins, such as https://app.example.com"`
}

// TLS configures the encryption of the ports for clients: rpc, admin, and resp.
type TLS struct {
	Cert       File   `yaml:"cert" doc:"the node's certificate"`
	Key        File   `yaml:"key" doc:"the certificate's key"`
	ClientCA   File   `yaml:"client_ca" doc:"CAs that sign client certificates (mTLS)"`
	ClientAuth string `yaml:"client_auth" doc:"client certificates on the rpc and resp ports: none, request (optional), or require. With client_ca, the default is request. If auth.mode is also none, it is require"`
}

// Telemetry configures logs, traces, and the audit.
type Telemetry struct {
	LogLevel         string  `yaml:"log_level" oneof:"debug|info|warn|error" doc:"debug, info, warn, or error"`
	LogFormat        string  `yaml:"log_format" oneof:"text|json" doc:"text or json"`
	DecisionLog      string  `yaml:"decision_log" oneof:"none|refused|all" doc:"decisions to log to the standard output: none, refused (all that are not allowed), or all"`
	OTLPEndpoint     URL     `yaml:"otlp_endpoint" doc:"OpenTelemetry collector, such as http://collector:4318; default: no traces"`
	OTLPProtocol     string  `yaml:"otlp_protocol" doc:"grpc or http/protobuf; default: grpc if otlp_endpoint has port 4317, else http/protobuf"`
	TraceSampleRatio float64 `yaml:"trace_sample_ratio" min:"0" max:"1" doc:"share of requests to trace, unless their traceparent decides"`
	AuditPerSecond   int     `yaml:"audit_per_second" min:"0" max:"100000" doc:"maximum rate of comparing FRESH answers with the origin; 0: off"`
	Pprof            bool    `yaml:"pprof" doc:"serve /debug/pprof/ on the admin port, to admins of all tenants"`
	OnRPCPort        bool    `yaml:"on_rpc_port" doc:"also serve /metrics and the details of /readyz on the rpc port, to the same tokens as on the admin port"`

	// Warnings name the variables of OpenTelemetry that a node cannot follow. This is not a key.
	Warnings []string
}

// Default returns the configuration of an empty file.
func Default() *Config {
	return &Config{
		Listen: Listen{RPC: "127.0.0.1:7070", Admin: "127.0.0.1:7071", Gossip: "127.0.0.1:7946"},
		Cluster: Cluster{
			Label: "tenantry", Expect: 1, RejoinInterval: 30 * time.Second, WarmTimeout: 30 * time.Second,
			DrainTimeout: 25 * time.Second, DrainLinger: 2 * time.Second,
		},
		Ring: Ring{Partitions: 4099, VirtualNodes: 100, Load: 1.25, Replicas: 2},
		Redis: Redis{
			Mode: "standalone", Addresses: []RedisAddress{"127.0.0.1:6379"}, Namespace: "crm",
			Heartbeat: time.Second, Connections: 2, Replica: "refuse",
		},
		Coherence: Coherence{Bound: 4 * time.Second, ProofTTL: 3 * time.Second, ResyncPerSecond: 500},
		Origin: Origin{
			URL: "http://127.0.0.1:9000", Timeout: 2 * time.Second, SoftTimeout: 200 * time.Millisecond,
			MaxLag: 10 * time.Second, Retries: 2, Concurrency: 64, MaxBytes: 8 << 20,
			Absent: kinds.Absent{Status: []int{404, 410}, Body: "json"},
			Postgres: Postgres{
				Connections: 8, Outbox: outbox.DefaultSchema, Grants: outbox.GrantColumns,
				Poll: outbox.DefaultPoll,
			},
		},
		Kinds: Kinds{
			Preset: "crm", Aliases: true, ActiveStatuses: []string{"active"},
			Envelope:    kinds.DefaultEnvelope(),
			AdaptiveTTL: AdaptiveTTL{Min: 0.25, Max: 4},
		},
		Decisions: defaultDecisions(),
		Gateway:   defaultGateway(),
		Tenants:   Tenants{Case: "exact", IdleTimeout: 2 * time.Hour},
		Limits: Limits{
			ActiveTenants: 100_000, ActivationsPerSecond: 1000, TenantBytes: 16 << 20,
			HotBytes: hotBytes, TenantWatches: 10_000,
		},
		Auth: Auth{Mode: "none", JWT: JWT{
			AudienceClaim: "aud", TenantClaim: "tenants", ScopeClaim: "scope", AdminScope: "tenantry:admin",
		}},
		Telemetry: Telemetry{
			LogLevel: "info", LogFormat: "text", TraceSampleRatio: 0.01, AuditPerSecond: 10,
			DecisionLog: "none",
		},
	}
}
