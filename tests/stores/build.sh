#!/usr/bin/env bash
# Installs Azurite and builds fake-gcs-server into the cache, and prints their directory.
set -euo pipefail
cd "$(dirname "$0")/../.."
source tests/isolate.sh
out=${OUTRIGGER_CACHE:-$PWD/.cache}/stores
mkdir -p "$out"
exec 9>"$out/.lock"
flock 9
CGO_ENABLED=0 go build -C tests/stores/gcs -trimpath -gcflags 'all=-N -l -dwarf=false' -o "$out/gcs" . >&2

cp tests/stores/{azurite.js,package.json,package-lock.json} "$out"
if ! cmp -s "$out/package-lock.json" "$out/.installed"; then
  (cd "$out" && npm ci --ignore-scripts --no-audit --no-fund) >&2
  cp "$out/package-lock.json" "$out/.installed"
fi

echo "$out"
