# Prometheus configuration for monitoring a node. See docs/operations/monitoring.md.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # The alerts and the dashboard depend on this job name. /metrics requires no API key.
  - job_name: nexus
    static_configs:
      - targets: ["127.0.0.1:2026"]
      # For a cluster, list every node. The alerts use both labels; the mode is raft or database,
      # or standby for nodes that share a database without `cluster.address`.
      # - targets: ["one:2026", "two:2026", "three:2026"]
      #   labels: {cluster: main, mode: raft}
    # With TLS:
    # scheme: https
    # tls_config:
    #   ca_file: nexus.pem
