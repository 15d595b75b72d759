#!/usr/bin/env bash
# Builds the sidecar and runs tests/demo.py with it. target/bin then has the programs of docs/quickstart.md.
#
# Uses the release binaries while they are up to date. Otherwise, and with PROFILE=dev, it uses the test build, which `make test` then reuses.
set -euo pipefail
cd "$(dirname "$0")/.."
source tests/isolate.sh
built=target/release/.outrigger-built
mkdir -p target
rm -rf target/bin
if [[ -n ${PROFILE:-} ]]; then
  bin=$(bash tests/build.sh --quiet)
  ln -sr "$bin" target/bin
elif [[ -e $built && -z $(find Cargo.toml Cargo.lock sidecar operator -newer "$built" -print -quit) ]]; then
  ln -s release target/bin
else
  bash tests/build.sh --bin=outrigger >/dev/null
  mkdir target/bin
  ln -s ../debug/outrigger target/bin/
  ln -s ../../tests/first_use.sh target/bin/outrigger-local
fi
exec python3 -B tests/demo.py target/bin/outrigger
