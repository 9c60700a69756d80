#!/bin/sh
# Creates random passwords in .env and a self-signed certificate in tls/, beside this script. Existing ones are kept.
set -eu
umask 077
cd "$(dirname "$0")"

if [ ! -e tls/tls.crt ]; then
  mkdir -p tls
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 825 -subj /CN=nexus \
    -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1,DNS:localhost,DNS:one,DNS:two,DNS:witness \
    -keyout tls/tls.key -out tls/tls.crt
  # The containers' user must be able to read the files. The folder keeps other users of this machine out.
  chmod 700 tls
  chmod 644 tls/tls.key tls/tls.crt
fi

if [ ! -e .env ]; then
  for name in DB_ADMIN_PASSWORD DB_OWNER_PASSWORD DB_READER_PASSWORD CACHE_PASSWORD BUCKET_KEY BUCKET_SECRET; do
    echo "$name=$(openssl rand -hex 20)"
  done >.env
fi
