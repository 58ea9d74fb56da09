# Redis Sentinel, with a password for the servers and one for the sentinels.
image: {repository: registry.example.com/tenantry}
replicas: 1
insecure: true
config:
  redis: {mode: sentinel, master_name: main, addresses: ["redis:6381"], username: tenantry}
  origin: {url: "http://wrapper:9000"}
secrets: {redis: tenantry-redis, sentinel: tenantry-sentinel}
