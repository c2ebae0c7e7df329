#!/usr/bin/env bash
# Builds lnd, lncli, btcd and btcctl into the directory where `cargo test` looks for them:
# $DEBAL_LND_BIN or the user's cache directory. The first build takes minutes, later ones seconds.
# DEBAL_LND_VERSION selects the pinned release: 0.21 (default) or 0.20.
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
  echo "building lnd requires Go 1.27" >&2
  exit 1
fi
mkdir -p "$out"
was_missing=false
[ -f "$out/lnd" ] || was_missing=true
# Without inlining and debug information the build is much shorter. A test node mostly runs the
# standard library and cryptography, so those keep their inlining.
flags=(-ldflags='-s -w' -gcflags='all=-l -dwarf=false')
for packages in std github.com/decred/... golang.org/x/crypto/...; do
  flags+=(-gcflags="$packages=-dwarf=false")
done
CGO_ENABLED=0 GOGC=400 go build -modfile="$module" "${flags[@]}" -o "$out/" \
  -tags "chainrpc invoicesrpc kvdb_sqlite peersrpc routerrpc signrpc walletrpc" \
  github.com/btcsuite/btcd github.com/btcsuite/btcd/cmd/btcctl ./cmd/lnd github.com/lightningnetwork/lnd/cmd/lncli
# The tests that were ignored for lack of lnd are compiled again when this file changes.
if "$was_missing"; then touch -c build.sh 2>/dev/null || true; fi
echo "lnd $version for the tests: $out"
