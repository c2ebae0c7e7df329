# This workflow has never run.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 5 * * 1" # advisories appear without a commit

permissions:
  contents: read

jobs:
  test:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    # As root on Debian, .ci/run installs what it needs.
    container: rust:1.95.0-bookworm
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the API check compares with the last release
      - uses: actions/setup-go@v7
        with:
          go-version-file: tests/lnd/go.mod
          cache: false
      - uses: actions/cache@v6
        with:
          # Without the file `clone`, .ci/run keeps only the third-party crates of debal-ci.
          path: |
            /usr/local/cargo/registry
            ~/.cache/debal-ci/debug
            ~/.cache/debal-compat
            ~/.cache/debal-deny
            ~/.cache/debal-lnd
          key: ci-${{ hashFiles('Cargo.lock', '.ci/*', 'tests/lnd/go.sum', '.github/workflows/ci.yml') }}
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run

  advisories:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - uses: EmbarkStudios/cargo-deny-action@v2
        with:
          rust-version: 1.95.0
          command: check advisories
