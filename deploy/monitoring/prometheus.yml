# What Prometheus needs to watch a node: see docs/operations/monitoring.md.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # The alerts and the dashboard go by this name. /metrics takes no key.
  - job_name: nexus
    static_configs:
      # Every member of a cluster answers with the figures of its leader: name one address for all.
      - targets: ["127.0.0.1:2026"]
    # With TLS:
    # scheme: https
    # tls_config:
    #   ca_file: nexus.pem
