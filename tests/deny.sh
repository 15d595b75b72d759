#!/usr/bin/env bash
# Checks bans, licenses and sources of all dependencies (deny.toml), with an installed cargo-deny or else with conda-forge's.
set -euo pipefail
cd "$(dirname "$0")/.."
source tests/isolate.sh
deny=$(command -v cargo-deny) || deny=$(bash tests/conda.sh cargo-deny=0.19.0)/cargo-deny
"$deny" --log-level error check bans licenses sources
