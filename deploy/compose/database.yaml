# Database mode: an active node and a standby. See docs/operations/kubernetes.md.
name: nexus-database
include: [servers.yaml]

services:
  one:
    extends: {file: node.yaml, service: database}
    ports: ["127.0.0.1:2026:2026"]
    volumes: ["one:/var/lib/nexus"]
  two:
    extends: {file: node.yaml, service: database}
    ports: ["127.0.0.1:2036:2026"]
    volumes: ["two:/var/lib/nexus"]

volumes:
  one:
  two:
