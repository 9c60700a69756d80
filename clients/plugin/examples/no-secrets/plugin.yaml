name: no-secrets
version: "1.0"
description: Refuses files that contain private keys or well-known tokens.
component: no_secrets.wasm
hooks:
  - { when: before, actions: write }
commands:
  find-secrets: Lists the secrets in the files below a directory
settings:
  large_files:
    description: Whether to `refuse` or `allow` a write that is too large to be checked
    default: refuse
