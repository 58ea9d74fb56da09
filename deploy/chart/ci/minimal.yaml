# Only what an installation needs.
image: {repository: registry.example.com/tenantry}
config:
  redis: {addresses: ["redis:6379"]}
  origin: {url: "http://wrapper:9000"}
secrets: {tokens: tenantry-tokens}
tls: {secret: tenantry-tls}
