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
      # Every member of a cluster returns the leader's metrics, so list one address for the whole cluster.
      - targets: ["127.0.0.1:2026"]
    # With TLS:
    # scheme: https
    # tls_config:
    #   ca_file: nexus.pem
