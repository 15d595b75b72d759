#!/usr/bin/env bash
# Cross-builds the release binaries for arm64, and prints their directory.
set -euo pipefail
cd "$(dirname "$0")/../.."
source tests/isolate.sh
source tests/arm64/toolchain.sh
export CARGO_TARGET_DIR=$PWD/target/arm64
bash tests/release.sh --target aarch64-unknown-linux-gnu >&2
echo "$CARGO_TARGET_DIR/release"
