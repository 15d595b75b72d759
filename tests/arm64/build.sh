#!/usr/bin/env bash
# Cross-builds the release binaries for arm64, and prints their directory.
set -euo pipefail
cd "$(dirname "$0")/../.."
source tests/isolate.sh
bash tests/deps.sh arm64 >&2
target=aarch64-unknown-linux-gnu
# A standard library only works with its own compiler, so both come from conda-forge.
rust=$(bash tests/conda.sh "rust-std-$target=1.94.0" rust=1.94.0)
export PATH=$rust:$PATH CARGO_TARGET_DIR=$PWD/target/arm64
export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc
bash tests/release.sh --target "$target" >&2
echo "$CARGO_TARGET_DIR/release"
