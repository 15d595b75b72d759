#!/usr/bin/env bash
# Builds the release binaries and puts them into target/release: tests/release.sh [TARGET]
#
# They are static, because an image has no libc. For another TARGET than the host, set CARGO_TARGET_DIR too, as tests/arm64/build.sh does.
set -euo pipefail
cd "$(dirname "$0")/.."
source tests/isolate.sh
directory=${CARGO_TARGET_DIR:-target}
mkdir -p "$directory/release"
# `make demo` uses these binaries as long as no source is newer than the beginning of their build.
stamp=$directory/release/.outrigger-built
touch "$stamp.$$"
target=${1:-$(rustc -vV | sed -n 's/^host: //p')}
# With a target named, the flags are not for build scripts and macros, which cannot be static.
RUSTFLAGS="-C target-feature=+crt-static" cargo build --release --locked --target "$target" -p outrigger-sidecar -p outrigger-operator \
  -p outrigger-local --bin outrigger --bin outrigger-operator --bin outrigger-local --bin kubectl-outrigger
for binary in outrigger outrigger-operator outrigger-local kubectl-outrigger; do
  # A link, so that a build that changed nothing costs nothing.
  ln -f "$directory/$target/release/$binary" "$directory/release/$binary"
done
mv "$stamp.$$" "$stamp"
