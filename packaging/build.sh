#!/bin/sh
# Builds a Debian package and a tarball for each target:
#
#   packaging/build.sh                                # static programs for x86-64 and arm64
#   packaging/build.sh aarch64-unknown-linux-musl     # only this one
#   packaging/build.sh host                           # for this machine's system, not static
#
# The output is in target/packages. `host` needs Rust and a C compiler; without dpkg-deb there is only the
# tarball. A static target also needs its standard library (rustup target add TARGET) and a C compiler for
# musl: Debian's musl-tools for this machine's own architecture; for the other one, or for both,
# cargo-zigbuild with ziglang (cargo install --locked cargo-zigbuild; pip install ziglang). Missing tools are
# reported before anything is built.
set -eu
cd "$(dirname "$0")/.."

# A stripped `debal` must stay below this.
SIZE_MAX_BYTES=42000000

if [ $# -eq 0 ]; then
  set -- x86_64-unknown-linux-musl aarch64-unknown-linux-musl
fi
built=${CARGO_TARGET_DIR:-target}
out=$built/packages
machine=$(uname -m)
host=$(rustc -vV | sed -n 's/^host: //p')

# One commit gives one package, byte for byte.
# Without .git, git would find the repository of a directory above.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$([ -e .git ] && git log -1 --format=%ct || date +%s)}
export SOURCE_DATE_EPOCH
number=$(sed -n '/^\[workspace.package\]/,/^$/s/^version = "\(.*\)"/\1/p' Cargo.toml)
version=$number+$(date -u -d "@$SOURCE_DATE_EPOCH" +%Y%m%d.%H%M)

say() { printf '%s\n' "$*" >&2; }

# The command that builds for a target, or what is missing.
builder() {
  if [ "$1" = host ]; then
    echo "cargo build"
  elif [ ! -d "$(rustc --print sysroot)/lib/rustlib/$1" ]; then
    say "$1: no standard library; run: rustup target add $1"
    return 1
  elif command -v cargo-zigbuild >/dev/null; then
    echo "cargo zigbuild --target $1"
  elif [ "${1%%-*}" = "$machine" ] && command -v musl-gcc >/dev/null; then
    echo "cargo build --target $1"
  else
    say "$1: no C compiler; install musl-tools (on $machine only) or cargo-zigbuild with ziglang"
    return 1
  fi
}

programs() {
  if [ "$1" = host ]; then echo "$built/dist"; else echo "$built/$1/dist"; fi
}

# What a program needs of the system, in Debian's names. A static one needs nothing.
depends() {
  needed=$(objdump -p "$1" | sed -n 's/^ *NEEDED *//p')
  case $needed in *libc.so*)
    glibc=$(objdump -T "$1" | grep -o 'GLIBC_[0-9.]*' | sort -uV | tail -n 1)
    printf 'libc6 (>= %s), ' "${glibc#GLIBC_}" ;;
  esac
  case $needed in *libgcc_s*) printf 'libgcc-s1, ' ;; esac
  printf 'passwd'
}

# The pages of the repository's root join those of docs in one directory, so their links change.
install_manual() { # DIRECTORY
  cp -r --no-preserve=mode docs/* contrib/grafana SECURITY.md CHANGELOG.md "$1"
  find "$1" -name '*.md' -exec sed -i -E 's,\]\(docs/,](,g; s,\.\./(SECURITY|CHANGELOG)\.md,\1.md,g' {} +
}

# Lays everything out as it is installed: TREE PREFIX PROGRAMS TEXTS ZSH
lay_out() {
  tree=$1$2 from=$3 texts=$4
  install -D -m 755 "$from/debal" "$tree/bin/debal"
  # Two files, not one with two names: lightningd would start only one of them.
  install -D -m 755 "$from/debal-hold" "$tree/libexec/debal/debal-hold-1"
  install -D -m 755 "$from/debal-hold" "$tree/libexec/debal/debal-hold-2"
  install -d "$tree/lib/systemd/system" "$tree/share/doc/debal" "$tree/share/man/man1"
  install -m 644 packaging/debal.service packaging/debal-fees.service "$tree/lib/systemd/system"
  install_manual "$tree/share/doc/debal"
  install -m 644 LICENSE "$tree/share/doc/debal/copyright"
  install -m 644 "$texts"/man/*.1 "$tree/share/man/man1"
  gzip -9n "$tree"/share/man/man1/*.1
  install -D -m 644 "$texts/debal.bash" "$tree/share/bash-completion/completions/debal"
  install -D -m 644 "$texts/debal.fish" "$tree/share/fish/vendor_completions.d/debal.fish"
  install -D -m 644 "$texts/_debal" "$tree/share/zsh/$5/_debal"
}

debian_package() { # PROGRAMS TEXTS ARCHITECTURE
  package=$work/deb-$3
  lay_out "$package" /usr "$1" "$2" vendor-completions
  install -d "$package/DEBIAN"
  for script in preinst postinst prerm postrm; do
    install -m 755 "packaging/debian/$script" "$package/DEBIAN"
  done
  size=$(du -sk "$package/usr" | cut -f 1)
  sed -e "s/@VERSION@/$version/" -e "s/@ARCHITECTURE@/$3/" -e "s/@SIZE@/$size/" \
    -e "s/@DEPENDS@/$(depends "$1/debal")/" \
    -e "s/@MAINTAINER@/${DEBFULLNAME:-DEBAL} <${DEBEMAIL:-root@localhost}>/" \
    packaging/debian/control > "$package/DEBIAN/control"
  find "$package" -exec touch -h -d "@$SOURCE_DATE_EPOCH" {} +
  dpkg-deb --root-owner-group -Zxz --build "$package" "$out/debal_${version}_$3.deb" >&2
}

tarball() { # PROGRAMS TEXTS PROCESSOR
  name=debal-$version-linux-$3
  lay_out "$work/$name" "" "$1" "$2" site-functions
  tar -C "$work" --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner \
    -cf - "$name" | gzip -9n > "$out/$name.tar.gz"
}

missing=
for target in "$@"; do
  builder "$target" >/dev/null || missing=1
done
[ -z "$missing" ] || exit 1
command -v dpkg-deb >/dev/null || say "dpkg-deb is missing, so no Debian package is made"

mkdir -p "$out"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
speaker=
for target in "$@"; do
  $(builder "$target") --profile dist --locked -p debal -p debal-hold
  program=$(programs "$target")/debal
  bytes=$(stat -c %s "$program")
  say "$target: debal is $bytes bytes"
  [ "$bytes" -lt "$SIZE_MAX_BYTES" ] || { say "that exceeds the limit of $SIZE_MAX_BYTES bytes"; exit 1; }
  # Manual and completions are the same for all: the first that runs here writes them.
  if [ -z "$speaker" ] && "$program" --version >/dev/null 2>&1; then speaker=$program; fi
done
[ -n "$speaker" ] || { say "cannot generate the manual: no target runs on $machine; add the target host"; exit 1; }
mkdir "$work/texts"
"$speaker" manual --out "$work/texts/man" >/dev/null
"$speaker" completions bash > "$work/texts/debal.bash"
"$speaker" completions fish > "$work/texts/debal.fish"
"$speaker" completions zsh > "$work/texts/_debal"

for target in "$@"; do
  triple=$target
  [ "$target" != host ] || triple=$host
  processor=${triple%%-*}
  if command -v dpkg-deb >/dev/null; then
    case $processor in
      x86_64) architecture=amd64 ;;
      aarch64) architecture=arm64 ;;
      *) architecture=$(dpkg --print-architecture) ;;
    esac
    debian_package "$(programs "$target")" "$work/texts" "$architecture"
  fi
  [ "$target" != host ] || processor=$processor-gnu
  tarball "$(programs "$target")" "$work/texts" "$processor"
done
ls -l "$out"
