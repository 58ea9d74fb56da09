# Every credential is in a Secret that exists before the installation.
image: {repository: registry.example.com/tenantry}
config:
  redis:
    addresses: ["redis:6380"]
    username: tenantry
    tls: {enabled: true, ca: redis-ca.crt}
  origin: {url: "http://wrapper:9000"}
secrets:
  tokens: tenantry-tokens
  redis: tenantry-redis
  origin: tenantry-origin
  cluster: tenantry-cluster-keys
  monitoring: tenantry-monitoring
tls: {secret: tenantry-tls, clusterSecret: tenantry-cluster-tls}
files:
  - secret: {name: redis-ca, items: [{key: ca.crt, path: redis-ca.crt}]}
