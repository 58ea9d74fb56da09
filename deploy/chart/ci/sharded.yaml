# A sharded bus, whose URL is in a Secret.
replicas: 1
insecure: true
config:
  redis: {mode: cluster, sharded: true, namespace: "prod:crm"}
  origin: {url: "http://wrapper:9000"}
secrets: {redisURL: tenantry-redis}
