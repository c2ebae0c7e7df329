# The steps of .ci/run as parallel jobs, and the documentation and advisories, which it lacks.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 5 * * 1" # advisories appear without a commit

permissions:
  contents: read

env:
  CARGO_INCREMENTAL: 0

defaults:
  run:
    shell: bash # with pipefail

jobs:
  lint:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    container: rust:1.100.1-bookworm
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # .ci/scripts selects its files by the history
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/cache@v6
        with:
          path: |
            /usr/local/cargo/registry
            ~/.cache/debal-deny
            ~/.cache/debal-scripts
          key: lint-${{ hashFiles('Cargo.lock', '.ci/*', '.github/workflows/ci.yml') }}
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: rustup component add rustfmt clippy
      - run: cargo fmt --all -- --check
      - run: .ci/scripts
      - run: cargo clippy --locked --workspace --all-targets --features debal/quic,debal/mdns,debal/nat -- -D warnings
      - run: .ci/deny

  test:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    container: rust:1.100.1-bookworm
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - uses: actions/cache@v6
        with:
          path: |
            /usr/local/cargo/registry
            ~/.cache/debal-lnd
          key: test-${{ hashFiles('Cargo.lock', 'tests/lnd/go.sum', '.github/workflows/ci.yml') }}
      - uses: actions/setup-go@v7
        with:
          go-version-file: tests/lnd/go.mod
          cache: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: apt-get update -q && apt-get install -qy --no-install-recommends chromium libfaketime
      # The tests look for lnd when they are compiled.
      - run: tests/lnd/build.sh
      - run: cargo test --workspace --features debal-nodes/consensus --no-fail-fast 2>&1 | tee "$RUNNER_TEMP/tests"
      - name: Check that the tests found lnd
        run: if grep -a '\.\.\. ignored, needs lnd' "$RUNNER_TEMP/tests"; then exit 1; fi
      - run: cargo test -p debal-simulator --features mutants --test mutants

  doc:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    container: rust:1.100.1-bookworm
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - run: cargo doc --locked --workspace --lib --no-deps

  advisories:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - uses: EmbarkStudios/cargo-deny-action@v2
        with:
          rust-version: 1.100.1
          command: check advisories
