apiVersion: v2
name: nexus
description: Nexus, a filesystem for AI agents, replicated with Raft or stored in PostgreSQL
version: 0.1.0
appVersion: "0.1.0"
kubeVersion: ">=1.27.0-0"
