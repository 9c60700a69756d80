# The servers and the certificate that raft.yaml and database.yaml include. No server publishes a port.
services:
  postgres:
    image: pgvector/pgvector:0.8.1-pg17-trixie
    user: postgres
    restart: unless-stopped
    environment:
      POSTGRES_PASSWORD: ${DB_ADMIN_PASSWORD:?run make-secrets.sh}
      DB_OWNER_PASSWORD: ${DB_OWNER_PASSWORD:?run make-secrets.sh}
      DB_READER_PASSWORD: ${DB_READER_PASSWORD:?run make-secrets.sh}
    configs:
      - {source: roles, target: /docker-entrypoint-initdb.d/roles.sql}
    volumes: ["postgres:/var/lib/postgresql/data"]
    healthcheck:
      test: ["CMD", "pg_isready", "--host", "127.0.0.1"]
      interval: 2s
      retries: 30

  valkey:
    image: valkey/valkey:8
    user: valkey
    restart: unless-stopped
    command: ["valkey-server", "/etc/valkey.conf"]
    configs:
      - {source: valkey, target: /etc/valkey.conf}

  s3:
    image: chrislusf/seaweedfs:4.18
    restart: unless-stopped
    command: ["server", "-s3", "-dir=/data", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3.ip.bind=0.0.0.0"]
    environment:
      AWS_ACCESS_KEY_ID: ${BUCKET_KEY:?run make-secrets.sh}
      AWS_SECRET_ACCESS_KEY: ${BUCKET_SECRET:?run make-secrets.sh}
    volumes: ["s3:/data"]
    healthcheck:
      # The health check also creates the bucket.
      test: "printf 's3.bucket.create -name nexus\\ns3.bucket.list\\n' | weed shell -master=127.0.0.1:9333 | grep -q 'nexus.*size'"
      interval: 10s
      retries: 12

configs:
  roles:
    content: |
      \getenv owner DB_OWNER_PASSWORD
      \getenv reader DB_READER_PASSWORD
      CREATE ROLE nexus LOGIN CREATEROLE PASSWORD :'owner';
      CREATE ROLE nexus_reader LOGIN PASSWORD :'reader';
      CREATE DATABASE records OWNER nexus;
      CREATE DATABASE zones OWNER nexus;
      REVOKE CONNECT ON DATABASE zones FROM PUBLIC;
      \connect records
      CREATE EXTENSION vector;
  valkey:
    content: |
      requirepass ${CACHE_PASSWORD:?run make-secrets.sh}
      save ""
      maxmemory 64mb
      maxmemory-policy allkeys-lru

secrets:
  tls.crt: {file: tls/tls.crt}
  tls.key: {file: tls/tls.key}

volumes:
  postgres:
  s3:
