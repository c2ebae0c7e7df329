# Builds the packages and the images of a tag. It publishes nothing: download them from the run.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  packages:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - run: rustup target add x86_64-unknown-linux-musl aarch64-unknown-linux-musl
      - run: pip install ziglang && cargo install --locked cargo-zigbuild
      - run: packaging/build.sh
      - uses: actions/upload-artifact@v4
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
      - uses: actions/checkout@v4
      - run: docker build -f packaging/Containerfile --build-arg "DEBAL_COMMIT=${GITHUB_SHA:0:8}" -t debal .
        shell: bash
      - run: docker run --rm debal --version
      - run: docker save debal | gzip > debal-image-${{ matrix.architecture }}.tar.gz
        shell: bash
      - uses: actions/upload-artifact@v4
        with:
          name: image-${{ matrix.architecture }}
          path: debal-image-${{ matrix.architecture }}.tar.gz
