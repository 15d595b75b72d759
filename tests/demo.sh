#!/usr/bin/env bash
# Builds the sidecar and runs tests/demo.py with it. target/bin then has the programs of docs/quickstart.md.
#
# Uses the release binaries while they are up to date. Otherwise, and with PROFILE=dev, it uses the test build, which `make test` then reuses.
set -euo pipefail
cd "$(dirname "$0")/.."
source tests/isolate.sh
built=target/release/.outrigger-built
if [[ -z ${PROFILE:-} && -e $built && -z $(find Cargo.toml Cargo.lock sidecar operator -newer "$built" -print -quit) ]]; then
  bin=target/release
else
  bin=$(bash tests/build.sh --bin=outrigger)
fi
runner=tests/first_use.sh
if [[ $bin == */release ]]; then runner=$bin/outrigger-local; fi
# Another demo may be using these links, so each is replaced in one step.
[[ ! -L target/bin ]] || rm -f target/bin
mkdir -p target/bin
ln -sfr "$bin/outrigger" target/bin/outrigger
ln -sfr "$runner" target/bin/outrigger-local
exec python3 -B tests/demo.py target/bin/outrigger
