# The servers that single.toml uses; that file explains how to start them. Their ports are published on loopback only.
name: nexus

services:
  postgres:
    image: pgvector/pgvector:0.8.1-pg17-trixie
    environment:
      POSTGRES_PASSWORD: ${PGPASSWORD:?choose a password for PostgreSQL}
    configs:
      - source: roles
        target: /docker-entrypoint-initdb.d/roles.sql
    ports: ["127.0.0.1:5432:5432"]
    volumes: ["postgres:/var/lib/postgresql/data"]
    healthcheck:
      test: ["CMD", "pg_isready", "--host", "127.0.0.1"]
      interval: 2s
      retries: 30

  valkey:
    image: valkey/valkey:8
    command: ["valkey-server", "--save", "", "--maxmemory", "64mb", "--maxmemory-policy", "allkeys-lru"]
    ports: ["127.0.0.1:6379:6379"]

  s3:
    image: chrislusf/seaweedfs:4.18
    command: ["server", "-s3", "-dir=/data", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3.ip.bind=0.0.0.0"]
    environment:
      AWS_ACCESS_KEY_ID: ${AWS_ACCESS_KEY_ID:?choose a key for the S3 server}
      AWS_SECRET_ACCESS_KEY: ${AWS_SECRET_ACCESS_KEY:?choose a secret for the S3 server}
    ports: ["127.0.0.1:8333:8333"]
    volumes: ["s3:/data"]
    healthcheck:
      # The health check also creates the bucket.
      test: "printf 's3.bucket.create -name nexus\\ns3.bucket.list\\n' | weed shell -master=127.0.0.1:9333 | grep -q 'nexus.*size'"
      interval: 10s
      retries: 12

configs:
  roles:
    content: |
      \getenv password POSTGRES_PASSWORD
      CREATE ROLE nexus LOGIN PASSWORD :'password';
      CREATE ROLE nexus_reader LOGIN PASSWORD :'password';
      CREATE DATABASE nexus OWNER nexus;
      \connect nexus
      CREATE EXTENSION vector;

volumes:
  postgres:
  s3:
