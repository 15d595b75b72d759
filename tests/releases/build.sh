#!/usr/bin/env bash
# Builds a released commit from git history and prints its cache directory, which holds src/ and bin/: tests/releases/build.sh COMMIT [outrigger]
#
# The binaries are static, so that they can go into images, and unoptimized, which changes no format or interface.
# With the argument `outrigger`, only that program is built.
set -euo pipefail
cd "$(dirname "$0")/../.."
source tests/isolate.sh
commit=${1:?usage: tests/releases/build.sh COMMIT [outrigger]}
only=${2:-}
cache=${OUTRIGGER_CACHE:-$PWD/.cache}
out=$cache/release-$commit
mkdir -p "$cache"
# Releases share a target directory, so one is built at a time.
exec 9>"$cache/release.lock"
flock 9
if [[ ! -x $out/bin/${only:-outrigger-operator} ]]; then
  if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
    echo "commit $commit is not in this clone: run git fetch --unshallow" >&2
    exit 1
  fi
  echo "building release $commit" >&2
  rm -rf "$out"
  mkdir -p "$out/src" "$out/bin.partial"
  # Current modification times keep cargo from reusing another release's crates.
  git archive "$commit" | tar -x --touch -C "$out/src"
  host=$(rustc --print host-tuple)
  packages=(-p outrigger-sidecar)
  programs=(outrigger)
  if [[ -z $only ]]; then
    packages+=(-p outrigger-operator)
    programs+=(outrigger-operator)
    if [[ -d $out/src/operator/local ]]; then
      packages+=(-p outrigger-local)
      programs+=(outrigger-local kubectl-outrigger)
    fi
  fi
  (cd "$out/src" && OUTRIGGER_COMMIT=$commit CARGO_PROFILE_DEV_DEBUG=0 CARGO_PROFILE_DEV_PANIC=abort CARGO_INCREMENTAL=0 \
    RUSTFLAGS="-C target-feature=+crt-static" \
    cargo build --locked --quiet --target "$host" --target-dir "$cache/release-target" "${packages[@]}" "${programs[@]/#/--bin=}")
  cp "${programs[@]/#/$cache/release-target/$host/debug/}" "$out/bin.partial"
  mv "$out/bin.partial" "$out/bin"
fi
echo "$out"
