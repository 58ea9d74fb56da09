# "make monitoring" runs these tests with promtool. Series have a value per minute.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  # Short faults, rare failures, and long streams wake nobody.
  - name: silent
    interval: 1m
    input_series:
      - {series: 'up{job="tenantry",instance="a"}', values: '1x30 0x5 1x90'}
      - {series: 'up{job="tenantry",instance="b"}', values: '1x125'}
      - {series: 'up{job="another",instance="c"}', values: '0x125'}
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30 stale _x5 1x89'}
      - {series: 'tenantry_ready{job="tenantry",instance="b"}', values: '1x125'}
      - {series: 'tenantry_bus_live{job="tenantry",instance="a"}', values: '1x60 0x3 1x61'}
      - {series: 'tenantry_bus_live{job="tenantry",instance="b"}', values: '1x60 0x3 1x61'}
      - {series: 'tenantry_members{job="tenantry",instance="b",state="ready"}', values: '2x30 1x5 2x90'}
      - {series: 'tenantry_doubtful_tenants{job="tenantry",instance="a"}', values: '0x60 900x9 0x55'}
      - {series: 'tenantry_origin_overloaded{job="tenantry",instance="a"}', values: '0x60 1x4 0x60'}
      - {series: 'tenantry_requests_total{job="tenantry",method="GET",code="ok"}', values: '0+990x125'}
      - {series: 'tenantry_requests_total{job="tenantry",method="GET",code="unavailable"}', values: '0+10x125'}
      - {series: 'tenantry_requests_total{job="tenantry",method="GET",code="not_found"}', values: '0+500x125'}
      - {series: 'tenantry_requests_total{job="tenantry",method="S/Watch",code="unavailable"}', values: '0+900x125'}
      - {series: 'tenantry_reads_total{job="tenantry",result="hit"}', values: '0+960x125'}
      - {series: 'tenantry_reads_total{job="tenantry",result="stale"}', values: '0+40x125'}
      - {series: 'tenantry_request_seconds_bucket{job="tenantry",method="GET",le="0.25"}', values: '0+995x125'}
      - {series: 'tenantry_request_seconds_bucket{job="tenantry",method="GET",le="+Inf"}', values: '0+1000x125'}
      - {series: 'tenantry_request_seconds_bucket{job="tenantry",method="S/Watch",le="+Inf"}', values: '0+900x125'}
      - {series: 'tenantry_origin_requests_total{job="tenantry",instance="a",outcome="ok"}', values: '0+95x125'}
      - {series: 'tenantry_origin_requests_total{job="tenantry",instance="a",outcome="timeout"}', values: '0+5x125'}
      - {series: 'tenantry_origin_requests_total{job="tenantry",instance="a",outcome="not_sent"}', values: '0x60 9x65'}
      - {series: 'tenantry_events_total{job="tenantry",instance="a",effect="refused",reason="no_key"}', values: '3x60 4x65'}
      - {series: 'tenantry_events_total{job="tenantry",instance="a",effect="set"}', values: '0+9x125'}
      - {series: 'tenantry_version_regressions_total{job="tenantry",instance="a"}', values: '7x125'}
      - {series: 'tenantry_missing_versions_total{job="tenantry",instance="a"}', values: '7x125'}
      - {series: 'tenantry_activations_refused_total{job="tenantry",instance="a"}', values: '0x60 9x65'}
      - {series: 'process_resident_memory_bytes{job="tenantry",instance="a"}', values: '105x125'}
      - {series: 'go_gc_gomemlimit_bytes{job="tenantry",instance="a"}', values: '100x125'}
      - {series: 'process_resident_memory_bytes{job="another",instance="c"}', values: '200x125'}
      - {series: 'go_gc_gomemlimit_bytes{job="another",instance="c"}', values: '100x125'}
      - {series: 'tenantry_config_last_reload_successful{job="tenantry",instance="a"}', values: '1x60 0x3 1x61'}
      - {series: 'tenantry_certificate_expiry_seconds{job="tenantry",instance="a",key="tls.cert"}', values: '1300000x125'}
      - {series: 'tenantry_token_expiry_seconds{job="tenantry",name="app"}', values: '1300000x125'}
      - {series: 'tenantry_auth_refused_total{job="tenantry",reason="expired"}', values: '0+900x125'}
      - {series: 'tenantry_stale_yeses_total{job="tenantry"}', values: '0x60 900x65'}
      - {series: 'tenantry_decisions_total{job="tenantry",outcome="yes"}', values: '0x60 900x65'}
      - {series: 'tenantry_grace_answers_total{job="tenantry",kind="role"}', values: '7x125'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[2h])', eval_time: 2h, exp_samples: []}

  # Releases in one namespace neither hide the faults of each other, nor miss each other.
  - name: releases
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",namespace="n",service="a"}', values: '1x30'}
      - {series: 'tenantry_ready{job="tenantry",namespace="n",service="b"}', values: '1x30'}
      - {series: 'tenantry_members{job="tenantry",namespace="n",service="a",state="ready"}', values: '1x30'}
      - {series: 'tenantry_bus_live{job="tenantry",namespace="n",service="a"}', values: '1x30'}
      - {series: 'tenantry_bus_live{job="tenantry",namespace="n",service="b"}', values: '0x30'}
    promql_expr_test:
      - expr: count by (alertname, service) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="TenantryBusDown",service="b"}', value: 1}]

  # Replicas have no metrics of a bus or of members. After 30 minutes, c becomes the first node of a
  # cluster.
  - name: healthy replicas
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x60'}
      - {series: 'tenantry_ready{job="tenantry",instance="b"}', values: '1x60'}
      - {series: 'tenantry_ready{job="tenantry",instance="c"}', values: '1x60'}
      - {series: 'tenantry_outbox_proven{job="tenantry",instance="a"}', values: '1x60'}
      - {series: 'tenantry_outbox_proven{job="tenantry",instance="b"}', values: '1x60'}
      - {series: 'tenantry_outbox_proven{job="tenantry",instance="c"}', values: '1x60'}
      - {series: 'tenantry_members{job="tenantry",instance="c",state="ready"}', values: '_x30 1x30'}
      - {series: 'tenantry_bus_live{job="tenantry",instance="c"}', values: '_x30 1x30'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS[1h])', eval_time: 1h, exp_samples: []}

  - name: replicas in trouble
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_outbox_proven{job="tenantry",instance="a"}', values: '0x30'}
      - {series: 'tenantry_ready{job="tenantry",instance="b"}', values: '0x30'}
      - {series: 'up{job="tenantry",instance="c"}', values: '0x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="TenantryChangesUnproven"}', value: 1}
          - {labels: '{alertname="TenantryNodeNotReady"}', value: 2}

  - name: TenantryDown
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '0x30'}
      - {series: 'up{job="tenantry",instance="b"}', values: '0x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{alertname="TenantryDown", severity="page"}', value: 1}]

  - name: TenantryRequestsFail
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_requests_total{job="tenantry",method="GET",code="ok"}', values: '0+97x30'}
      - {series: 'tenantry_requests_total{job="tenantry",method="GET",code="unavailable"}', values: '0+3x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{alertname="TenantryRequestsFail", severity="page"}', value: 1}]

  - name: TenantryAnswersStale
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_reads_total{job="tenantry",result="hit"}', values: '0+94x30'}
      - {series: 'tenantry_reads_total{job="tenantry",result="stale"}', values: '0+3x30'}
      - {series: 'tenantry_reads_total{job="tenantry",result="failed"}', values: '0+3x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples: [{labels: '{alertname="TenantryAnswersStale", severity="page"}', value: 1}]

  - name: TenantryRequestsSlow
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_request_seconds_bucket{job="tenantry",method="GET",le="0.25"}', values: '0+98x30'}
      - {series: 'tenantry_request_seconds_bucket{job="tenantry",method="GET",le="1"}', values: '0+100x30'}
      - {series: 'tenantry_request_seconds_bucket{job="tenantry",method="GET",le="+Inf"}', values: '0+100x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples: [{labels: '{alertname="TenantryRequestsSlow", severity="page"}', value: 1}]

  - name: TenantryBusDown
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_bus_live{job="tenantry",instance="a"}', values: '0x30'}
      - {series: 'tenantry_bus_live{job="tenantry",instance="b"}', values: '0x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="TenantryBusDown", severity="page"}', value: 1}]

  - name: TenantryNodeNotReady
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_ready{job="tenantry",instance="b"}', values: '0x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="TenantryNodeNotReady", severity="ticket"}', value: 1}]

  - name: TenantryMembersMissing
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_ready{job="tenantry",instance="b"}', values: '1x30'}
      - {series: 'tenantry_members{job="tenantry",instance="a",state="ready"}', values: '1x30'}
      - {series: 'tenantry_members{job="tenantry",instance="b",state="ready"}', values: '2x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="TenantryMembersMissing", severity="ticket"}', value: 1}]

  # A firewall closes the rpc port from minute 10 to minute 30. The cluster gets one alert.
  - name: TenantryMembersUnreachable
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x40'}
      - {series: 'tenantry_unreachable_members{job="tenantry",instance="a"}', values: '0x9 2x19 0x10'}
      - {series: 'tenantry_unreachable_members{job="tenantry",instance="b"}', values: '0x9 1x19 0x10'}
      - {series: 'tenantry_unreachable_members{job="tenantry",instance="c"}', values: '0x40'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 18m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="TenantryMembersUnreachable", severity="ticket"}', value: 1}]
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 30m, exp_samples: []}

  # At each scrape, some node misses a member that has just stopped.
  - name: a long rolling restart
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - series: 'tenantry_unreachable_members{job="tenantry",instance="a"}'
        values: '0 1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0 0x5'
      - series: 'tenantry_unreachable_members{job="tenantry",instance="b"}'
        values: '0 0 0 1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0 1 1 0 0 1 1 0x5'
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[30m])', eval_time: 30m, exp_samples: []}

  # The node's reads time out and queue up, but no alert blames the origin.
  - name: TenantryCPUOverloaded
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x40'}
      - {series: 'tenantry_cpu_overloaded{job="tenantry",instance="a"}', values: '0x4 1x20 0x14'}
      - {series: 'tenantry_origin_requests_total{job="tenantry",instance="a",outcome="ok"}', values: '0+50x40'}
      - {series: 'tenantry_origin_requests_total{job="tenantry",instance="a",outcome="cpu"}', values: '0x4 50+50x20 1050x14'}
      - {series: 'tenantry_origin_requests_total{job="tenantry",instance="a",outcome="not_sent"}', values: '0x4 5+5x20 105x14'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 8m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="TenantryCPUOverloaded", severity="page"}', value: 1}]
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 28m, exp_samples: []}
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[40m]))
        eval_time: 40m
        exp_samples: [{labels: '{alertname="TenantryCPUOverloaded"}', value: 1}]

  - name: short peaks that take all CPU time
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_cpu_overloaded{job="tenantry",instance="a"}', values: '0x5 1 1 0x5 1 1 0x14'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[30m])', eval_time: 30m, exp_samples: []}

  - name: TenantryOriginFails
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_origin_requests_total{job="tenantry",instance="a",outcome="ok"}', values: '0+80x30'}
      - {series: 'tenantry_origin_requests_total{job="tenantry",instance="a",outcome="timeout"}', values: '0+20x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples: [{labels: '{alertname="TenantryOriginFails", severity="ticket"}', value: 1}]

  - name: TenantryOriginQueue
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_origin_requests_total{job="tenantry",instance="a",outcome="not_sent"}', values: '0+1x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples: [{labels: '{alertname="TenantryOriginQueue", severity="ticket"}', value: 1}]

  - name: TenantryOriginQueue, for an overloaded origin that still serves every read
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_origin_overloaded{job="tenantry",instance="a"}', values: '1x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="TenantryOriginQueue", severity="ticket"}', value: 1}]

  # Answers stay provisional for origin.max_outage, here 30 minutes. Then a page follows the ticket.
  - name: an outage that the nodes outlast
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x60'}
      - {series: 'tenantry_origin_requests_total{job="tenantry",instance="a",outcome="open"}', values: '0+20x60'}
      - {series: 'tenantry_reads_total{job="tenantry",instance="a",result="hit"}', values: '0+100x30 3000x29'}
      - {series: 'tenantry_reads_total{job="tenantry",instance="a",result="failed"}', values: '0x30 100+100x29'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{alertname="TenantryOriginFails"}', value: 1}]
      - expr: count by (alertname) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 42m
        exp_samples: [{labels: '{alertname="TenantryAnswersStale"}', value: 1}]

  - name: TenantryTenantsInDoubt
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_doubtful_tenants{job="tenantry",instance="a"}', values: '3x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 14m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="TenantryTenantsInDoubt", severity="ticket"}', value: 1}]

  - name: TenantryEventsRefused
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_events_total{job="tenantry",instance="a",effect="refused",reason="no_key"}', values: '0+1x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples: [{labels: '{alertname="TenantryEventsRefused", severity="ticket"}', value: 1}]

  - name: TenantryVersionRegressions
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_version_regressions_total{job="tenantry",instance="a"}', values: '0x4 1x26'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="TenantryVersionRegressions", severity="ticket"}', value: 1}]

  - name: TenantryChangesUnproven
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_outbox_proven{job="tenantry",instance="a"}', values: '1 0 1x2 0x9 1x15'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="TenantryChangesUnproven", severity="page"}', value: 1}]
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 16m, exp_samples: []}

  - name: TenantryOriginBehind
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_missing_versions_total{job="tenantry",instance="a"}', values: '0x4 2+2x5 12x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="TenantryOriginBehind", severity="ticket"}', value: 1}]
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 20m, exp_samples: []}

  - name: TenantryTenantsRefused
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_activations_refused_total{job="tenantry",instance="a"}', values: '0+1x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples: [{labels: '{alertname="TenantryTenantsRefused", severity="ticket"}', value: 1}]

  - name: TenantryMemoryHigh
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'process_resident_memory_bytes{job="tenantry",instance="a"}', values: '120x30'}
      - {series: 'go_gc_gomemlimit_bytes{job="tenantry",instance="a"}', values: '100x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="TenantryMemoryHigh", severity="ticket"}', value: 1}]

  - name: TenantryConfigInvalid
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_config_last_reload_successful{job="tenantry",instance="a"}', values: '0x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="TenantryConfigInvalid", severity="ticket"}', value: 1}]

  - name: TenantryCertificateExpires
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_certificate_expiry_seconds{job="tenantry",instance="a",key="tls.cert"}', values: '1200000x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="TenantryCertificateExpires", severity="ticket"}', value: 1}]

  - name: TenantryAnswersWrong
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_audit_stale_total{job="tenantry",instance="a",kind="role"}', values: '0x4 1x25'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{alertname="TenantryAnswersWrong", severity="ticket"}', value: 1}]
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 21m, exp_samples: []}

  - name: TenantryRequestsRefused, rare calls with an expired token
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_auth_refused_total{job="tenantry",reason="expired"}', values: '0+1x30'}
      - {series: 'tenantry_requests_total{job="tenantry",method="GET",code="ok"}', values: '7x30'}
      - {series: 'tenantry_requests_total{job="tenantry",method="PeerService/Get",code="ok"}', values: '0+900x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{alertname="TenantryRequestsRefused", severity="page"}', value: 1}]

  - name: TenantryRequestsRefused, a removed token
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_auth_refused_total{job="tenantry",reason="unknown"}', values: '0+60x30'}
      - {series: 'tenantry_requests_total{job="tenantry",method="GET",code="unauthenticated"}', values: '0+60x30'}
      - {series: 'tenantry_requests_total{job="tenantry",method="GET",code="ok"}', values: '0+40x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{alertname="TenantryRequestsRefused", severity="page"}', value: 1}]

  - name: an idle cluster with strangers, a short scan, and invalid tokens of a gateway's users
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_auth_refused_total{job="tenantry",reason="missing"}', values: '0+10x30'}
      - {series: 'tenantry_auth_refused_total{job="tenantry",reason="unknown"}', values: '0x10 9000x20'}
      - {series: 'tenantry_tls_handshakes_failed_total{job="tenantry"}', values: '0+900x30'}
      - {series: 'tenantry_requests_total{job="tenantry",method="/v1/gateway",code="unauthenticated"}', values: '0+900x30'}
      - {series: 'tenantry_requests_total{job="tenantry",method="/v1/gateway",code="ok"}', values: '0x30'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[30m])', eval_time: 30m, exp_samples: []}

  - name: TenantryDecisionsStale
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_stale_yeses_total{job="tenantry"}', values: '0+6x30'}
      - {series: 'tenantry_decisions_total{job="tenantry",outcome="yes"}', values: '0+10x30'}
      - {series: 'tenantry_decisions_total{job="tenantry",outcome="no"}', values: '0+90x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{alertname="TenantryDecisionsStale", severity="page"}', value: 1}]

  # The grace covers the first minute, and max_stale ends after the fifth.
  - name: a page outlasts the turn from stale yeses to errors
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_stale_yeses_total{job="tenantry"}', values: '0 0+100x4 400x25'}
      - {series: 'tenantry_decisions_total{job="tenantry",outcome="yes"}', values: '0+100x5 500x25'}
      - {series: 'tenantry_decisions_total{job="tenantry",outcome="error"}', values: '0x5 100+100x25'}
      - {series: 'tenantry_requests_total{job="tenantry",method="GET",code="ok"}', values: '0+100x5 500x25'}
      - {series: 'tenantry_requests_total{job="tenantry",method="GET",code="unavailable"}', values: '0x5 100+100x25'}
    promql_expr_test:
      - expr: max_over_time(absent(ALERTS{alertstate="firing",severity="page"})[22m:1m])
        eval_time: 30m
        exp_samples: []

  # Requests are slow and stale for seven minutes, and fail in the last two.
  - name: no page begins after the repair
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_requests_total{job="tenantry",method="GET",code="ok"}', values: '0+100x30'}
      - {series: 'tenantry_requests_total{job="tenantry",method="GET",code="unavailable"}', values: '0x5 100 200x23'}
      - {series: 'tenantry_reads_total{job="tenantry",result="hit"}', values: '0x7 100+100x22'}
      - {series: 'tenantry_reads_total{job="tenantry",result="stale"}', values: '0+100x7 700x22'}
      - {series: 'tenantry_request_seconds_bucket{job="tenantry",method="GET",le="0.25"}', values: '0x7 100+100x22'}
      - {series: 'tenantry_request_seconds_bucket{job="tenantry",method="GET",le="1"}', values: '0+100x30'}
      - {series: 'tenantry_request_seconds_bucket{job="tenantry",method="GET",le="+Inf"}', values: '0+100x30'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[30m])', eval_time: 30m, exp_samples: []}

  - name: TenantryCertificateExpired
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_certificate_expiry_seconds{job="tenantry",key="tls.cert"}', values: '90-60x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{alertname="TenantryCertificateExpired", severity="page"}', value: 1}]

  - name: TenantryTokenExpires
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_token_expiry_seconds{job="tenantry",instance="a",name="app"}', values: '1200000x30'}
      - {series: 'tenantry_token_expiry_seconds{job="tenantry",instance="b",name="app"}', values: '1200000x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="TenantryTokenExpires", severity="ticket"}', value: 1}]
    alert_rule_test:
      - alertname: TenantryTokenExpires
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: tenantry, name: app, severity: ticket}
            exp_annotations:
              summary: A token expires soon, or has expired
              description: The token app of tenantry expires in 13d 21h 20m 0s.
              runbook_url: docs/runbook.md#tenantrytokenexpires

  - name: TenantryGraceInUse
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_grace_answers_total{job="tenantry",kind="role"}', values: '0x4 9x25'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="TenantryGraceInUse", severity="ticket"}', value: 1}]

  - name: TenantryDecisionLogDrops
    interval: 1m
    input_series:
      - {series: 'tenantry_ready{job="tenantry",instance="a"}', values: '1x30'}
      - {series: 'tenantry_decision_log_dropped_total{job="tenantry",instance="a"}', values: '0x4 1x25'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="TenantryDecisionLogDrops", severity="ticket"}', value: 1}]
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 21m, exp_samples: []}
