#!/usr/bin/env bash
# Runs the one build that all tests share, and prints the directory of the binaries under test.
# Arguments go to cargo. With --bin=NAME, only the named programs of the test build are compiled.
#
# Cargo rebuilds a dependency for each set of features. Selecting the workspace with its dev-dependencies always gives the same set, which
# includes the test hooks (tests/Cargo.toml). With PROFILE=release the shipped binaries are built too, and they are the ones under test.
set -euo pipefail
cd "$(dirname "$0")/.."
source tests/isolate.sh
case ${PROFILE:-dev} in
dev) bin=${CARGO_TARGET_DIR:-target}/debug ;;
release)
  bash tests/release.sh >&2
  bin=target/release
  ;;
*)
  echo "invalid PROFILE \"$PROFILE\": expected dev or release" >&2
  exit 2
  ;;
esac
programs=--bins
if [[ " $* " == *" --bin="* ]]; then programs=; fi
# Like a test target, --examples turns on the features of the dev-dependencies. The workspace has no such target, so it compiles nothing.
${CARGO:-cargo} build --locked --workspace ${programs:+"$programs"} --examples "$@" >&2
realpath "$bin"
