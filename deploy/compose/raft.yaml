# Raft mode: two full members and a witness. They wait until you create the cluster; see docs/operations/kubernetes.md.
name: nexus-raft
include: [servers.yaml]

services:
  one:
    extends: {file: node.yaml, service: raft}
    environment: {MEMBER_ADDRESS: "one:2027"}
    ports: ["127.0.0.1:2026:2026"]
    volumes: ["one:/var/lib/nexus"]
  two:
    extends: {file: node.yaml, service: raft}
    environment: {MEMBER_ADDRESS: "two:2027"}
    ports: ["127.0.0.1:2036:2026"]
    volumes: ["two:/var/lib/nexus"]
  witness:
    extends: {file: node.yaml, service: raft}
    environment: {MEMBER_ADDRESS: "witness:2027"}
    ports: ["127.0.0.1:2046:2026"]
    volumes: ["witness:/var/lib/nexus"]

volumes:
  one:
  two:
  witness:
