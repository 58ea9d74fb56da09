# Alerts for Prometheus. docs/runbook.md has a section for each. A runbook_url is a path in the
# repository. docs/operations.md#metrics shows how to put your own address before it.
#
# "page" wakes somebody: applications notice the failure now, or will soon. "ticket" waits until the
# morning: Tenantry copes with the failure, but does not repair the cause.
#
# The labels namespace, service, and job identify a cluster. The first two may be missing.
# The name of the job must contain "tenantry".
groups:
- name: tenantry
  rules:
  # Symptoms. A five-minute rate stays high after a repair, so the last two minutes must fail too.
  - alert: TenantryDown
    # A node that does not answer Prometheus counts as not ready.
    expr: |
      sum by (namespace, service, job) (tenantry_ready or 0 * up{job=~".*tenantry.*"}) == 0
        or absent(tenantry_ready or up{job=~".*tenantry.*"})
    for: 2m
    labels: {severity: page}
    annotations:
      summary: No node of Tenantry is ready
      description: 'No node of {{ or $labels.job "Tenantry" }} is ready. Applications get no answers.'
      runbook_url: docs/runbook.md#tenantrydown

  - alert: TenantryRequestsFail
    expr: |
      sum by (namespace, service, job) (rate(tenantry_requests_total{
        code=~"unavailable|deadline_exceeded|internal|unknown",
        method!~"grpc.*|.*(Peer|Cluster|Audit)Service.*|.*(Watch|Session)"}[5m]))
      / sum by (namespace, service, job) (rate(tenantry_requests_total{
        method!~"grpc.*|.*(Peer|Cluster|Audit)Service.*|.*(Watch|Session)"}[5m])) > 0.02
      and sum by (namespace, service, job) (rate(tenantry_requests_total{
        code=~"unavailable|deadline_exceeded|internal|unknown",
        method!~"grpc.*|.*(Peer|Cluster|Audit)Service.*|.*(Watch|Session)"}[2m])) > 0
    for: 5m
    labels: {severity: page}
    annotations:
      summary: Requests of applications fail
      description: "{{ $value | humanizePercentage }} of the requests to {{ $labels.job }} fail."
      runbook_url: docs/runbook.md#tenantryrequestsfail

  - alert: TenantryRequestsRefused
    # More callers are refused than served. A few strangers on an idle cluster stay silent, but an
    # expired token counts at any rate. The end users of a gateway count on neither side.
    expr: |
      (sum by (namespace, service, job) (rate(tenantry_auth_refused_total[3m])) > 0.2
        or sum by (namespace, service, job) (rate(tenantry_auth_refused_total{reason="expired"}[3m])) > 0)
      > sum by (namespace, service, job) (rate(tenantry_requests_total{code!="unauthenticated",
        method!~"grpc.*|.*(Peer|Cluster|Audit)Service.*|.*(Watch|Session)"}[3m]))
    for: 5m
    labels: {severity: page}
    annotations:
      summary: Most requests lack a valid token or certificate
      description: '{{ $labels.job }} refuses {{ printf "%.2f" $value }} callers a second, and serves fewer.'
      runbook_url: docs/runbook.md#tenantryrequestsrefused

  - alert: TenantryDecisionsStale
    # After max_stale, stale answers become errors. They count until TenantryRequestsFail fires.
    expr: |
      sum by (namespace, service, job) (rate(tenantry_stale_yeses_total[3m]))
      / sum by (namespace, service, job) (rate(tenantry_decisions_total{outcome!="no"}[3m])) > 0.5
      or clamp_max(
        (sum by (namespace, service, job) (rate(tenantry_stale_yeses_total[3m]))
          + sum by (namespace, service, job) (rate(tenantry_decisions_total{outcome="error"}[3m])))
        / sum by (namespace, service, job) (rate(tenantry_decisions_total{outcome!="no"}[3m])), 1) > 0.5
      and sum by (namespace, service, job) (increase(tenantry_stale_yeses_total[8m])) > 0
    for: 5m
    labels: {severity: page}
    annotations:
      summary: Most allowed decisions are stale, so they get 503
      description: "{{ $value | humanizePercentage }} of the allowed decisions in {{ $labels.job }} are stale, or have become errors."
      runbook_url: docs/runbook.md#tenantrydecisionsstale

  - alert: TenantryAnswersStale
    expr: |
      sum by (namespace, service, job) (rate(tenantry_reads_total{result=~"stale|failed"}[5m]))
      / sum by (namespace, service, job) (rate(tenantry_reads_total[5m])) > 0.05
      and sum by (namespace, service, job) (rate(tenantry_reads_total{result=~"stale|failed"}[2m])) > 0
    for: 10m
    labels: {severity: page}
    annotations:
      summary: Applications get old values, or none
      description: "{{ $value | humanizePercentage }} of the reads in {{ $labels.job }} are stale or fail."
      runbook_url: docs/runbook.md#tenantryanswersstale

  - alert: TenantryRequestsSlow
    expr: |
      histogram_quantile(0.99, sum by (namespace, service, job, le) (rate(tenantry_request_seconds_bucket{
        method!~"grpc.*|.*(Peer|Cluster|Audit)Service.*|.*(Watch|Session)|/api/(history|audit-logs)/.*"}[5m]))) > 0.5
      and histogram_quantile(0.999, sum by (namespace, service, job, le) (rate(tenantry_request_seconds_bucket{
        method!~"grpc.*|.*(Peer|Cluster|Audit)Service.*|.*(Watch|Session)|/api/(history|audit-logs)/.*"}[2m]))) > 0.5
    for: 10m
    labels: {severity: page}
    annotations:
      summary: Applications wait for Tenantry
      description: "One request in 100 to {{ $labels.job }} takes {{ $value | humanizeDuration }} or longer."
      runbook_url: docs/runbook.md#tenantryrequestsslow

  - alert: TenantryAnswersWrong
    expr: sum by (namespace, service, job, kind) (increase(tenantry_audit_stale_total[15m])) > 0
    for: 1m
    labels: {severity: ticket}
    annotations:
      summary: Fresh answers disagreed with the origin
      description: "Items of {{ $labels.kind }} changed without an event. Run tenantry audit on {{ $labels.job }}."
      runbook_url: docs/runbook.md#tenantryanswerswrong

  # Causes
  - alert: TenantryBusDown
    expr: max by (namespace, service, job) (tenantry_bus_live) == 0
    for: 5m
    labels: {severity: page}
    annotations:
      summary: No node receives events from Redis
      description: "No node of {{ $labels.job }} is connected to Redis. The origin gets almost every read."
      runbook_url: docs/runbook.md#tenantrybusdown

  - alert: TenantryChangesUnproven
    expr: tenantry_outbox_proven == 0
    for: 5m
    labels: {severity: page}
    annotations:
      summary: A node cannot follow the changes in PostgreSQL
      description: "{{ $labels.instance }} has no proof of the outbox. The origin gets almost every read of kinds with tables."
      runbook_url: docs/runbook.md#tenantrychangesunproven

  - alert: TenantryCPUOverloaded
    # It pages, because callers that get no connection count in no other alert.
    expr: avg_over_time(tenantry_cpu_overloaded[3m]) > 0.5
    for: 3m
    labels: {severity: page}
    annotations:
      summary: A node lacks CPU time
      description: "{{ $labels.instance }} has more work than CPU time. Its callers wait or are refused."
      runbook_url: docs/runbook.md#tenantrycpuoverloaded

  - alert: TenantryNodeNotReady
    expr: (tenantry_ready or 0 * up{job=~".*tenantry.*"}) == 0
    for: 10m
    labels: {severity: ticket}
    annotations:
      summary: A node is down or not ready
      description: "{{ $labels.instance }} gets no requests. The other nodes do its work."
      runbook_url: docs/runbook.md#tenantrynodenotready

  - alert: TenantryMembersMissing
    # Replicas (redis.mode none) have no tenantry_members, so they do not count as missing nodes.
    expr: |
      tenantry_members{state="ready"}
        < on (namespace, service, job) group_left () sum by (namespace, service, job) (
          tenantry_ready and ignoring (state) tenantry_members)
    for: 10m
    labels: {severity: ticket}
    annotations:
      summary: Nodes do not see each other
      description: "{{ $labels.instance }} sees {{ $value }} ready nodes, but more are ready."
      runbook_url: docs/runbook.md#tenantrymembersmissing

  - alert: TenantryMembersUnreachable
    # One node must miss members without a break. Brief failures in a rolling restart do not add up.
    expr: max by (namespace, service, job) (min_over_time(tenantry_unreachable_members[5m])) > 0
    for: 5m
    labels: {severity: ticket}
    annotations:
      summary: Nodes see each other, but cannot call each other
      description: "A node of {{ $labels.job }} cannot call {{ $value }} of the ready nodes at their rpc port."
      runbook_url: docs/runbook.md#tenantrymembersunreachable

  - alert: TenantryOriginFails
    expr: |
      sum by (namespace, service, job, instance) (
        rate(tenantry_origin_requests_total{outcome!~"ok|absent|not_modified|not_sent|cpu"}[5m]))
      / sum by (namespace, service, job, instance) (rate(tenantry_origin_requests_total[5m])) > 0.1
    for: 10m
    labels: {severity: ticket}
    annotations:
      summary: The origin does not answer, or answers with errors
      description: "{{ $value | humanizePercentage }} of the origin reads of {{ $labels.instance }} fail."
      runbook_url: docs/runbook.md#tenantryoriginfails

  - alert: TenantryGraceInUse
    expr: sum by (namespace, service, job, kind) (increase(tenantry_grace_answers_total[5m])) > 0
    labels: {severity: ticket}
    annotations:
      summary: The origin fails, and answers rely on the grace period
      description: "{{ $labels.job }} served unverified values of {{ $labels.kind }}. A revoked permission can last as long as coherence.grace."
      runbook_url: docs/runbook.md#tenantrygraceinuse

  - alert: TenantryOriginQueue
    # The origin is overloaded for a quarter of the time, or reads of some tenants get no turn. A
    # recovery of a few minutes stays silent. So does a node that lacks the CPU time for its reads.
    expr: |
      max by (namespace, service, job, instance) (avg_over_time(tenantry_origin_overloaded[5m])) > 0.25
      or sum by (namespace, service, job, instance) (
        increase(tenantry_origin_requests_total{outcome="not_sent"}[5m])) > 0
      unless on (namespace, service, job, instance) avg_over_time(tenantry_cpu_overloaded[3m]) > 0.5
    for: 10m
    labels: {severity: ticket}
    annotations:
      summary: The origin is overloaded, and reads wait too long for their turn
      description: "{{ $labels.instance }} needs more reads of the origin than it gets."
      runbook_url: docs/runbook.md#tenantryoriginqueue

  - alert: TenantryTenantsInDoubt
    expr: tenantry_doubtful_tenants > 0
    for: 15m
    labels: {severity: ticket}
    annotations:
      summary: A node cannot verify the data of some tenants
      description: "{{ $labels.instance }} has {{ $value }} tenants in doubt. Their reads go to the origin."
      runbook_url: docs/runbook.md#tenantrytenantsindoubt

  - alert: TenantryEventsRefused
    expr: |
      sum by (namespace, service, job, instance, reason) (
        increase(tenantry_events_total{effect="refused"}[5m])) > 0
    for: 10m
    labels: {severity: ticket}
    annotations:
      summary: A publisher sends events that nodes cannot use
      description: '{{ $labels.instance }} refused {{ printf "%.0f" $value }} events in 5 minutes: {{ $labels.reason }}.'
      runbook_url: docs/runbook.md#tenantryeventsrefused

  - alert: TenantryVersionRegressions
    expr: increase(tenantry_version_regressions_total[1h]) > 0
    labels: {severity: ticket}
    annotations:
      summary: The origin returned to older versions
      description: '{{ $labels.instance }} got older versions in the last hour: {{ printf "%.0f" $value }}.'
      runbook_url: docs/runbook.md#tenantryversionregressions

  - alert: TenantryOriginBehind
    expr: increase(tenantry_missing_versions_total[5m]) > 0
    labels: {severity: ticket}
    annotations:
      summary: The origin does not show the versions of events
      description: '{{ $labels.instance }} waits for versions that are later than origin.max_lag.'
      runbook_url: docs/runbook.md#tenantryoriginbehind

  - alert: TenantryTenantsRefused
    expr: rate(tenantry_activations_refused_total[5m]) > 0
    for: 10m
    labels: {severity: ticket}
    annotations:
      summary: A node has no room for more tenants
      description: "{{ $labels.instance }} keeps no data of some tenants. Their reads go to the origin."
      runbook_url: docs/runbook.md#tenantrytenantsrefused

  - alert: TenantryMemoryHigh
    # A node stays below limits.memory. Without it, only the garbage collector has a limit.
    expr: >-
      process_resident_memory_bytes / (tenantry_memory_limit_bytes > 0 or go_gc_gomemlimit_bytes) > 1.1
      and tenantry_ready
    for: 10m
    labels: {severity: ticket}
    annotations:
      summary: A node needs more memory than planned
      description: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory limit."
      runbook_url: docs/runbook.md#tenantrymemoryhigh

  - alert: TenantryDecisionLogDrops
    expr: increase(tenantry_decision_log_dropped_total[15m]) > 0
    labels: {severity: ticket}
    annotations:
      summary: The log of decisions loses records
      description: '{{ $labels.instance }} dropped {{ printf "%.0f" $value }} records in 15 minutes. Check the reader of its standard output.'
      runbook_url: docs/runbook.md#tenantrydecisionlogdrops

  - alert: TenantryConfigInvalid
    expr: tenantry_config_last_reload_successful == 0
    for: 5m
    labels: {severity: ticket}
    annotations:
      summary: A changed configuration is invalid
      description: "{{ $labels.instance }} keeps its old configuration. Correct the file before a restart."
      runbook_url: docs/runbook.md#tenantryconfiginvalid

  - alert: TenantryCertificateExpires
    expr: tenantry_certificate_expiry_seconds < 14 * 86400
    for: 10m
    labels: {severity: ticket}
    annotations:
      summary: A certificate expires soon
      description: "{{ $labels.key }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
      runbook_url: docs/runbook.md#tenantrycertificateexpires

  - alert: TenantryCertificateExpired
    # Clients that refuse a certificate send no request, and Prometheus keeps its old connection.
    expr: tenantry_certificate_expiry_seconds <= 0
    for: 1m
    labels: {severity: page}
    annotations:
      summary: A certificate has expired
      description: "{{ $labels.key }} of {{ $labels.instance }} has expired. New connections fail."
      runbook_url: docs/runbook.md#tenantrycertificateexpired

  - alert: TenantryTokenExpires
    expr: min by (namespace, service, job, name) (tenantry_token_expiry_seconds) < 14 * 86400
    for: 10m
    labels: {severity: ticket}
    annotations:
      summary: A token expires soon, or has expired
      description: >-
        {{ with $labels.name }}The token {{ . }}{{ else }}A token{{ end }} of {{ $labels.job }}
        {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}.
      runbook_url: docs/runbook.md#tenantrytokenexpires
