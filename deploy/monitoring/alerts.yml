# Prometheus alerting rules. See docs/operations/monitoring.md. Adjust the thresholds to your workload.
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
          summary: "The node is not responding ({{ $labels.instance }})"
          description: "Check that the node is running, and read the end of its log."
      - alert: NexusRequestsFail
        expr: >-
          sum by (instance) (rate(nexus_requests_total{outcome=~"unavailable|corrupt|internal"}[5m]))
          / sum by (instance) (rate(nexus_requests_total[5m])) > 0.05
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "More than 5% of requests are failing with server errors ({{ $labels.instance }})"
          description: "Search the node's log for \"request failed\" to find the cause."
      - alert: NexusDamageFound
        expr: >-
          sum by (instance) (
            increase(nexus_requests_total{outcome="corrupt"}[15m]) > 0
            or (nexus_requests_total{outcome="corrupt"} unless nexus_requests_total offset 15m)
          )
        labels:
          severity: critical
        annotations:
          summary: "A request encountered corrupt data ({{ $labels.instance }})"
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
          summary: "The 99th percentile of read latency is above one second ({{ $labels.instance }})"
          description: "Search the node's log for \"slow operation\" to find the slow requests."
      - alert: NexusCommitsQueueUp
        expr: >-
          min_over_time(nexus_metastore_waiting[5m]) > 100
        labels:
          severity: warning
        annotations:
          summary: "More than 100 transactions have been queued for the disk for 5 minutes ({{ $labels.instance }})"
          description: "Check the disk that holds the data folder, and look for clients that write heavily."
      - alert: NexusSqlIsBehind
        expr: >-
          nexus_records_lag_milliseconds > 300000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The SQL tables are more than five minutes behind ({{ $labels.instance }})"
          description: "Run `nexus records status` to find the cause."
      - alert: NexusDeliveriesPileUp
        expr: >-
          min_over_time(nexus_automation_deliveries_pending[15m]) > 1000
        labels:
          severity: warning
        annotations:
          summary: "More than 1,000 event deliveries have been pending for 15 minutes ({{ $labels.instance }})"
          description: "Check that the receiving endpoints are responding."
      - alert: NexusDeliveriesAreGivenUp
        expr: >-
          increase(nexus_automation_deliveries_dead_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "Event deliveries failed permanently ({{ $labels.instance }})"
          description: "Fix the receiving endpoint, and then resend the failed deliveries."
      - alert: NexusWorkflowRunsFail
        expr: >-
          increase(nexus_automation_runs_failed_total[30m])
          > increase(nexus_automation_runs_succeeded_total[30m]) / 4
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "More than 20% of workflow executions are failing ({{ $labels.instance }})"
          description: "Use `nexus workflows executions` to find the failed executions, and check which step fails."
      - alert: NexusWorkflowRunsPileUp
        expr: >-
          min_over_time(nexus_automation_runs_open[30m]) > 1000
        labels:
          severity: warning
        annotations:
          summary: "More than 1,000 workflow executions have been unfinished for 30 minutes ({{ $labels.instance }})"
          description: "Use `nexus workflows executions` to find the unfinished executions, and check what they are waiting for."
      - alert: NexusHooksFail
        expr: >-
          rate(nexus_automation_hooks_failed_total[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Hooks have been failing for 10 minutes ({{ $labels.instance }})"
          description: "The node's log identifies the failing hooks."
