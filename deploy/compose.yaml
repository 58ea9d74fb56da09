# A cluster to try, with a sample origin, Prometheus, and Grafana:
#
#   docker compose -f deploy/compose.yaml up --build
#
# The ports are those of "make demo", so its requests work here, too. The console is at
# http://localhost:7071, and Grafana at http://localhost:3000.
name: tenantry

x-node: &node
  image: tenantry
  pull_policy: never # no registry has this image; the service "wrapper" builds it
  # Nodes listen beyond loopback, and would refuse to without authentication. Here only the
  # containers of this file and this host can reach them. docs/security.md protects a real cluster.
  command: [serve, --insecure]
  environment:
    TENANTRY_LISTEN_RPC: :7070
    TENANTRY_LISTEN_ADMIN: :7071
    TENANTRY_LISTEN_GOSSIP: :7946
    TENANTRY_LISTEN_RESP: :7379
    TENANTRY_CLUSTER_JOIN: node-1:7946,node-2:7946,node-3:7946
    TENANTRY_CLUSTER_EXPECT: 3
    TENANTRY_REDIS_ADDRESSES: redis:6379
    TENANTRY_ORIGIN_URL: http://wrapper:9000
    TENANTRY_ORIGIN_MAX_OUTAGE: 1h
    TENANTRY_KINDS_PRESET: crm-live
    TENANTRY_AUTH_OPEN_CONSOLE: "true" # keep 127.0.0.1 in all published ports
  read_only: true
  cap_drop: [ALL]
  stop_grace_period: 40s # cluster.drain_timeout, and some seconds for running requests

services:
  node-1:
    <<: *node
    hostname: node-1
    ports: ["127.0.0.1:7070:7070", "127.0.0.1:7071:7071", "127.0.0.1:7379:7379"]
  node-2:
    <<: *node
    hostname: node-2
    ports: ["127.0.0.1:7080:7070", "127.0.0.1:7081:7071", "127.0.0.1:7389:7379"]
  node-3:
    <<: *node
    hostname: node-3
    ports: ["127.0.0.1:7090:7070", "127.0.0.1:7091:7071", "127.0.0.1:7399:7379"]

  redis:
    image: redis:8
    command: [redis-server, --save, ""]
    ports: ["127.0.0.1:7072:6379"]

  wrapper:
    image: tenantry
    pull_policy: build
    build: {context: .., dockerfile: deploy/Dockerfile}
    command: [sample-wrapper, --listen, ":9000", --redis, "redis:6379"]
    ports: ["127.0.0.1:7073:9000"]

  prometheus:
    image: prom/prometheus:v3.5.0
    command: [--config.file=/etc/tenantry/prometheus.yaml]
    volumes: ["./monitoring:/etc/tenantry:ro"]
    ports: ["127.0.0.1:9090:9090"]

  grafana:
    image: grafana/grafana:12.1.0
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/tenantry/dashboard.json
    volumes:
      - ./monitoring:/etc/tenantry:ro
      - ./monitoring/grafana.yaml:/etc/grafana/provisioning/datasources/tenantry.yaml:ro
      - ./monitoring/grafana.yaml:/etc/grafana/provisioning/dashboards/tenantry.yaml:ro
    ports: ["127.0.0.1:3000:3000"]
