#!/usr/bin/env bash
# Compares Outrigger with the real etcd 3.7.3: one script to both (docs/internals/testing.md), then client libraries, OpenStack's libraries, migrations and consumers such as Patroni, and etcd's own tests.
#
# COMPAT_SECONDS: how long sequences are drawn. COMPAT_SCRIPT: a file whose cases are run instead of all of this.
set -euo pipefail
cd "$(dirname "$0")/.."
source tests/isolate.sh
cargo=${CARGO:-cargo}
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
bin=$(bash tests/build.sh)
export OUTRIGGER_BIN=${OUTRIGGER_BIN:-$bin/outrigger} COMPAT_SECONDS=${COMPAT_SECONDS:-180}
$cargo test --locked --workspace --test processes -- compat:: --nocapture
if [ -n "${COMPAT_SCRIPT:-}" ]; then exit; fi
bash tests/deps.sh java
for language in go rust python node java; do
  words=$(bash tests/clients/build.sh "$language")
  mapfile -t command <<<"$words"
  printf 'clients: %s: ' "$language"
  "$target/debug/clients" "${command[@]}"
done
bash tests/consumers/run.sh
bash tests/ecosystem/run.sh
for module in go etcd35 etcd36; do
  CGO_ENABLED=0 go vet -C "tests/ecosystem/$module" -trimpath -gcflags 'all=-N -l -dwarf=false' .
done
bash tests/etcd/common.sh
