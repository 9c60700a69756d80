apiVersion: v2
name: nexus
description: Nexus, a filesystem for AI agents, replicated with Raft or stored in PostgreSQL
version: 0.2.0
appVersion: "0.2.0"
kubeVersion: ">=1.27.0-0"
