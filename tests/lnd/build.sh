#!/usr/bin/env bash
# Builds lnd, lncli, btcd and btcctl into the directory where `cargo test` looks for them:
# $DEBAL_LND_BIN or the user's cache directory. The first build takes minutes, later ones seconds.
# DEBAL_LND_VERSION selects the pinned release: 0.21 (default) or 0.20.
# Without Go it says so and succeeds: the tests on a real lnd are then skipped.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
out="${DEBAL_LND_BIN:-${XDG_CACHE_HOME:-${HOME:-$PWD}/.cache}/debal-lnd}"
version="${DEBAL_LND_VERSION:-0.21}"
case "$version" in
  0.21) module=go.mod ;;
  0.20) module=lnd-0.20.mod ;;
  *) echo "DEBAL_LND_VERSION must be 0.21 or 0.20, not '$version'" >&2; exit 2 ;;
esac
if ! command -v go >/dev/null; then
  echo "skipped: no Go here, so there is no lnd for the tests"
  exit 0
fi
mkdir -p "$out"
go build -modfile="$module" -o "$out/" github.com/btcsuite/btcd github.com/btcsuite/btcd/cmd/btcctl
go build -modfile="$module" -tags "chainrpc invoicesrpc peersrpc routerrpc signrpc walletrpc" -o "$out/" \
  github.com/lightningnetwork/lnd/cmd/lnd github.com/lightningnetwork/lnd/cmd/lncli
echo "lnd $version for the tests: $out"
