#!/usr/bin/env bash
# Puts lnd, lncli, btcd and btcctl, as go.mod pins them, where `cargo test` looks for them:
# $DEBAL_LND_BIN or the user's cache directory. The first time takes minutes, the next one a second.
# Without Go it says so and succeeds: the tests on a real lnd are then left out.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
out="${DEBAL_LND_BIN:-${XDG_CACHE_HOME:-${HOME:-$PWD}/.cache}/debal-lnd}"
if ! command -v go >/dev/null; then
  echo "skipped: no Go here, so there is no lnd for the tests"
  exit 0
fi
mkdir -p "$out"
go build -o "$out/" github.com/btcsuite/btcd github.com/btcsuite/btcd/cmd/btcctl
go build -tags "chainrpc invoicesrpc routerrpc signrpc walletrpc" -o "$out/" \
  github.com/lightningnetwork/lnd/cmd/lnd github.com/lightningnetwork/lnd/cmd/lncli
echo "lnd for the tests: $out"
