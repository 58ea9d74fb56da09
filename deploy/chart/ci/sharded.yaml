# A sharded bus, whose URL is in a Secret.
image: {repository: registry.example.com/tenantry}
replicas: 1
insecure: true
config:
  redis: {mode: cluster, sharded: true, namespace: "prod:crm"}
  origin: {url: "http://wrapper:9000"}
secrets: {redisURL: tenantry-redis}
