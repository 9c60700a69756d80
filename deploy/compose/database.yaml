# Database mode: two nodes that share the zones. See docs/operations/kubernetes.md.
name: nexus-database
include: [servers.yaml]

services:
  one:
    extends: {file: node.yaml, service: database}
    environment: {NEXUS_CLUSTER_ADDRESS: "one:2027"}
    ports: ["127.0.0.1:2026:2026"]
    volumes: ["one:/var/lib/nexus"]
  two:
    extends: {file: node.yaml, service: database}
    environment: {NEXUS_CLUSTER_ADDRESS: "two:2027"}
    ports: ["127.0.0.1:2036:2026"]
    volumes: ["two:/var/lib/nexus"]

# A node can lose its volume without losing any file. Keeping the volume keeps its cache.
volumes:
  one:
  two:
