# Builds the packages and the images of a tag. It publishes nothing: download them from the run.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

# A release uses no cache, so that no other run can affect it.
env:
  RUST_VERSION: 1.100.1

jobs:
  packages:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - uses: EmbarkStudios/cargo-deny-action@v2
        with:
          rust-version: ${{ env.RUST_VERSION }}
          command: check advisories
      - run: rustup default "$RUST_VERSION"
      - run: rustup target add x86_64-unknown-linux-musl aarch64-unknown-linux-musl
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: pip install ziglang && cargo install --locked cargo-zigbuild
      - run: packaging/build.sh
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: target/packages

  image:
    strategy:
      matrix:
        include:
          - { architecture: amd64, runner: ubuntu-24.04 }
          - { architecture: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v7
      - run: >
          docker build -f packaging/Containerfile -t debal
          --build-arg "BUILD_IMAGE=rust:$RUST_VERSION-bookworm" --build-arg "DEBAL_COMMIT=${GITHUB_SHA:0:8}" .
        shell: bash
      - run: docker run --rm debal --version
      - run: docker save debal | gzip > debal-image-${{ matrix.architecture }}.tar.gz
        shell: bash
      - uses: actions/upload-artifact@v7
        with:
          name: image-${{ matrix.architecture }}
          path: debal-image-${{ matrix.architecture }}.tar.gz
