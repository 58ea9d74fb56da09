# docs/install.md explains the installation step by step.

# Number of nodes. Three are the minimum for high availability: with two, an upgrade can end the
# only working pod while the other one is down. Without Redis, run at most three.
replicas: 3

# The configuration file of the nodes, with the keys of docs/configuration.md. The chart sets node,
# listen, and advertise. Passwords, tokens, and keys belong in Secrets, see below.
config:
  # With PostgreSQL, "mode: none" runs independent replicas. The chart then leaves out the other
  # keys of redis, the gossip, and the secrets and certificates of both.
  redis:
    addresses: ["redis:6379"]
  origin:
    url: http://origin
  limits:
    node_bytes: 1GiB # also sets the memory of the pods: twice as much, and 512 MiB
  cluster:
    drain_timeout: 25s # also sets the grace period of the pods: 15 s more

# Runs "tenantry config check" in a job before each upgrade. If a node would refuse the new
# configuration, the upgrade fails and changes nothing. If the job needs an object that the same
# deployment may create or change, such as a ConfigMap in files, it runs after the upgrade.
checkBeforeUpgrade: true

# Secrets with the credentials of the nodes, by name.
secrets:
  # Key tokens.yaml: the tokens of the clients. It sets auth.mode to tokens.
  tokens: ""
  # Key password: the password of Redis.
  redis: ""
  # Key password: the password of the sentinels.
  sentinel: ""
  # Key url: redis:// or rediss:// URLs with credentials, separated by commas. They replace
  # config.redis.addresses.
  redisURL: ""
  # Key token: the bearer token for the origin.
  origin: ""
  # Key password: the password of the user in config.origin.postgres.url.
  postgres: ""
  # Key url: a postgres:// URL with credentials, instead of config.origin.postgres.url.
  postgresURL: ""
  # Keys secret_keys and peer_secret: the secrets that nodes share. By default the chart creates them
  # at the first install, and "helm uninstall" keeps them. Without access to the cluster, as in
  # Argo CD, the chart needs a Secret of yours.
  cluster: ""
  # Key token: a token with which Prometheus and "helm test" read.
  monitoring: ""

tls:
  # An issuer of cert-manager, such as {name: my-ca, kind: ClusterIssuer}. It must be a private
  # CA. Its certificates encrypt the traffic of clients and between nodes.
  issuer: {}
  # More names in the certificate for clients, such as tenantry.example.com.
  hosts: []
  # Your own Secrets instead, with the keys tls.crt, tls.key, and ca.crt: for clients, and for the
  # traffic between nodes.
  secret: ""
  clusterSecret: ""

# Lets everybody who reaches a pod read every tenant and stop the nodes, unless tokens and tls are
# set. Use it only if the network or a proxy keeps strangers out.
insecure: false

# More files beside tenantry.yaml, as sources of a projected volume. For example, the kinds file in
# config.kinds.file: [{configMap: {name: my-kinds}}]
files: []

# No image is published. Build one as in docs/install.md#image, and push it to your own registry.
image:
  repository: "" # required, such as registry.example.com/tenantry
  tag: "" # default: the appVersion of the chart

# Requests and limits of the container. By default the memory follows config.limits.node_bytes. With a
# smaller limit, nodes hold at most half of it as data.
resources:
  requests:
    cpu: 500m

# More environment variables of the container, such as [{name: OTEL_SERVICE_NAME, value: cache}].
# Proxy variables apply only to traces and to the keys of JWTs. Nodes always read the origin directly.
env: []

# The user and group of the process. Set it to null on OpenShift, which assigns its own.
user: 65532

pod:
  annotations: {}
  labels: {}
  # More fields of the pod's spec, such as nodeSelector, tolerations, or imagePullSecrets.
  spec: {}

# Serves the Redis protocol, too, at port 7379 of the service. docs/redis.md shows how to use it.
resp:
  enabled: false

service:
  type: ClusterIP
  annotations: {}

# Adds and removes nodes by their use of CPU, in percent of the request.
autoscaling:
  enabled: false
  minReplicas: 3
  maxReplicas: 10
  targetCPU: 70

# Admits only other nodes, and these peers: clients to the RPC and resp ports, monitoring to the admin port. An
# empty list admits everybody.
networkPolicy:
  enabled: false
  clients: [{podSelector: {}}] # all pods of the namespace
  monitoring: [{namespaceSelector: {}}] # all pods of the cluster

# For the Prometheus operator.
serviceMonitor:
  enabled: false
  labels: {}
  interval: 30s

# The DNS domain of the Kubernetes cluster, for the full name of the service in the certificate.
clusterDomain: cluster.local

# Replaces the name of all resources, which contains the name of the release.
fullnameOverride: ""
