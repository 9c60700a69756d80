# Alerts for Prometheus: see docs/operations/monitoring.md. The thresholds are a beginning; fit them to your load.
groups:
  - name: nexus
    rules:
      - alert: NexusDown
        expr: >-
          up{job="nexus"} == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "The node does not answer ({{ $labels.instance }})"
          description: "Look whether it runs, and at the end of its log."
      - alert: NexusRequestsFail
        expr: >-
          sum by (instance) (rate(nexus_requests_total{outcome=~"unavailable|corrupt|internal"}[5m]))
          / sum by (instance) (rate(nexus_requests_total[5m])) > 0.05
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "More than 5% of requests fail through no fault of their callers ({{ $labels.instance }})"
          description: "Its log says why, as \"request failed\"."
      - alert: NexusDamageFound
        expr: >-
          sum by (instance) (
            increase(nexus_requests_total{outcome="corrupt"}[15m]) > 0
            or (nexus_requests_total{outcome="corrupt"} unless nexus_requests_total offset 15m)
          )
        labels:
          severity: critical
        annotations:
          summary: "A request has met damaged data ({{ $labels.instance }})"
          description: "Run `nexus verify`, and check the disk."
      - alert: NexusFilesAreSlow
        expr: >-
          histogram_quantile(0.99, sum by (instance, le) (rate(
            nexus_request_latency_seconds_bucket{operation=~"Files/(Read|Stat|List)|GET /api/v2/(files/.*|stat|list)"}[5m]
          ))) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "One read in a hundred takes more than a second ({{ $labels.instance }})"
          description: "Its log names them, as \"slow operation\"."
      - alert: NexusCommitsQueueUp
        expr: >-
          min_over_time(nexus_metastore_waiting[5m]) > 100
        labels:
          severity: warning
        annotations:
          summary: "Transactions wait for the disk all the time ({{ $labels.instance }})"
          description: "Check the disk of the data folder, and who writes so much."
      - alert: NexusSqlIsBehind
        expr: >-
          nexus_records_lag_milliseconds > 300000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The tables for SQL are more than five minutes behind ({{ $labels.instance }})"
          description: "`nexus records status` says why."
      - alert: NexusDeliveriesPileUp
        expr: >-
          min_over_time(nexus_automation_deliveries_pending[15m]) > 1000
        labels:
          severity: warning
        annotations:
          summary: "More than 1,000 deliveries have been waiting for 15 minutes ({{ $labels.instance }})"
          description: "Check whether their receivers answer."
      - alert: NexusDeliveriesAreGivenUp
        expr: >-
          increase(nexus_automation_deliveries_dead_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "Deliveries were given up ({{ $labels.instance }})"
          description: "Mend their receiver, and send them again."
      - alert: NexusWorkflowRunsFail
        expr: >-
          increase(nexus_automation_runs_failed_total[30m])
          > increase(nexus_automation_runs_succeeded_total[30m]) / 4
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "More than a fifth of the runs of workflows fail ({{ $labels.instance }})"
          description: "Look at the step at which they do."
      - alert: NexusWorkflowRunsPileUp
        expr: >-
          min_over_time(nexus_automation_runs_open[30m]) > 1000
        labels:
          severity: warning
        annotations:
          summary: "More than 1,000 runs of workflows have been open for 30 minutes ({{ $labels.instance }})"
          description: "Look at what they wait for."
      - alert: NexusHooksFail
        expr: >-
          rate(nexus_automation_hooks_failed_total[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Hooks keep failing ({{ $labels.instance }})"
          description: "The log of the node names them."
