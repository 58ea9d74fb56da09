# One small node without protection, for a cluster on your own machine. Add image.repository.
replicas: 1
config:
  redis: {addresses: ["redis:6379"]}
  origin: {url: "http://wrapper:9000"}
  limits: {node_bytes: 64MiB}
resources: {requests: {cpu: 50m}}
insecure: true
