#!/usr/bin/env bash
# Builds the release binaries as they are shipped, and puts them into target/release: static, because there is no libc in an image.
set -euo pipefail
cd "$(dirname "$0")/.."
source tests/isolate.sh
mkdir -p target/release
# `make demo` uses these binaries as long as no source is newer than the beginning of their build.
stamp=target/release/.outrigger-built
touch "$stamp.new"
target=$(rustc -vV | sed -n 's/^host: //p')
# With a target named, the flags are not for build scripts and macros, which cannot be static.
RUSTFLAGS="-C target-feature=+crt-static" cargo build --release --locked --target "$target" -p outrigger-sidecar -p outrigger-operator \
  -p outrigger-local --bin outrigger --bin outrigger-operator --bin outrigger-local --bin kubectl-outrigger
for binary in outrigger outrigger-operator outrigger-local kubectl-outrigger; do
  # A link, so that a build that changed nothing costs nothing.
  ln -f "target/$target/release/$binary" "target/release/$binary"
done
mv "$stamp.new" "$stamp"
