name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  # In the builds of the tests, libraries have more features, which could hide a missing one.
  features:
    runs-on: ubuntu-24.04
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: cargo check --locked && cargo check --locked --no-default-features

  macos:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: dtolnay/rust-toolchain@1.95.0
      - run: cargo build --locked
      - run: python3 xtask/platforms/smoke.py target/debug/nexus "$PWD/target/debug/nexus-node"

  # Windows has no node, so its job runs this one in WSL.
  node-for-windows:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: cargo build --locked -p nexus-node
      - uses: actions/upload-artifact@v4
        with:
          name: node
          path: target/debug/nexus-node
          retention-days: 1

  windows:
    needs: node-for-windows
    runs-on: windows-2025
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: dtolnay/rust-toolchain@1.95.0
        with:
          targets: x86_64-pc-windows-gnu
      - run: cargo build --locked -p nexus-cli --target x86_64-pc-windows-gnu
      - uses: actions/download-artifact@v4
        with:
          name: node
      - uses: Vampire/setup-wsl@v6
        with:
          distribution: Ubuntu-24.04
      - run: wsl --exec install nexus-node /usr/local/bin/nexus-node
      - run: >-
          python xtask/platforms/smoke.py target/x86_64-pc-windows-gnu/debug/nexus.exe
          wsl --cd /root --exec /usr/local/bin/nexus-node

  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: node:20-bookworm
      # The tests mount filesystems, and create namespaces and loop devices.
      options: --privileged --init --volume /tmp
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: git config --system --add safe.directory '*'
      - uses: dtolnay/rust-toolchain@1.95.0
        with:
          components: clippy, rustfmt
      - uses: taiki-e/install-action@v2
        with:
          tool: cargo-nextest@0.9.143
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: actions/cache@v4
        with:
          path: ~/.cache/nexus-ci
          key: >-
            ci-${{ hashFiles('Cargo.lock', 'rust-toolchain.toml', 'xtask/rustc.sh', 'xtask/src/setup/*',
            'clients/requirements.txt', 'deploy/fetch-model.sh', 'crates/nexus-console/package*.json',
            'clients/typescript/package*.json') }}
      - run: bash .ci/run
      - uses: actions/upload-artifact@v4
        if: ${{ !cancelled() }}
        with:
          name: reports
          path: |
            target/cargo-timings
            target/nextest/*.xml
