# The definitions that the nodes in raft.yaml and database.yaml extend.
services:
  node:
    # Build the image from ../Containerfile.
    image: nexus
    pull_policy: never
    entrypoint: ["/opt/nexus/node.sh"]
    restart: unless-stopped
    stop_grace_period: 30s
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    tmpfs: [/tmp]
    volumes: ["../helm/nexus/files/node.sh:/opt/nexus/node.sh:ro"]
    secrets: [tls.crt, tls.key]
    depends_on:
      postgres: {condition: service_healthy}
      s3: {condition: service_healthy}
      valkey: {condition: service_started}
    environment:
      NEXUS_LISTEN: 0.0.0.0:2026
      NEXUS_TLS_CERTIFICATE: /run/secrets/tls.crt
      NEXUS_TLS_KEY: /run/secrets/tls.key
      NEXUS_OBJECT_STORE: s3://nexus/contents?endpoint=http://s3:8333&region=us-east-1&path_style=true
      NEXUS_RECORD_STORE: postgresql://nexus:${DB_OWNER_PASSWORD}@postgres:5432/records
      NEXUS_RECORD_READER: postgresql://nexus_reader:${DB_READER_PASSWORD}@postgres:5432/records
      NEXUS_RECORD_ZONES: all
      NEXUS_CACHE_STORE: redis://default:${CACHE_PASSWORD}@valkey:6379
      AWS_ACCESS_KEY_ID: ${BUCKET_KEY}
      AWS_SECRET_ACCESS_KEY: ${BUCKET_SECRET}

  raft:
    extends: node
    command: [raft]

  database:
    extends: node
    command: [database]
    environment:
      NEXUS_METASTORE: postgresql://nexus:${DB_OWNER_PASSWORD}@postgres:5432/zones
