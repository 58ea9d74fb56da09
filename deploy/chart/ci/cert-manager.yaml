# cert-manager issues the certificates for clients and nodes.
image: {repository: registry.example.com/tenantry}
config:
  redis: {addresses: ["redis:6379"]}
  origin: {url: "http://wrapper:9000"}
secrets: {tokens: tenantry-tokens, monitoring: tenantry-monitoring}
tls:
  issuer: {name: private-ca, kind: ClusterIssuer}
  hosts: [tenantry.example.com]
