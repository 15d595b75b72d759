#!/usr/bin/env bash
# Runs etcd's own end-to-end tests, its package tests/common, against members of Outrigger, and prints a table: see `usage`.
set -euo pipefail
usage() {
  cat <<'TEXT'
usage: tests/etcd/common.sh, with these in the environment:
  OUTRIGGER_BIN=path (the `outrigger` under test; built if not given), TESTS=regex (only these tests, as for `go test -run`),
  LEFT_OUT=1 (also the tests that are left out by name, to see whether one passes by now)
TEXT
}
case ${1:-} in
-h | --help) usage && exit 0 ;;
'') ;;
*) usage >&2 && exit 2 ;;
esac
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
cd "$here/../.."
source tests/isolate.sh
cache=${OUTRIGGER_CACHE:-$PWD/.cache}
built=$(bash tests/etcd/build.sh)
bin=$(bash tests/build.sh --quiet)
target=$(realpath "${CARGO_TARGET_DIR:-target}")
outrigger=$(realpath "${OUTRIGGER_BIN:-$bin/outrigger}")

# etcd's tests use fixed ports, from 20000 on: one run at a time.
exec {lock}>"$cache/etcd-tests.lock"
flock "$lock"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
ln -s "$built/etcdctl" "$work/etcdctl"
export ETCD_TESTS_PEER_TLS_DIR=$work/peer-tls
"$target/debug/etcd-tests" certificates "$ETCD_TESTS_PEER_TLS_DIR"
printf '#!/bin/sh\nOUTRIGGER_BIN=%q exec %q serve "$@"\n' "$outrigger" "$target/debug/etcd-tests" >"$work/etcd"
chmod +x "$work/etcd"
# With a last release, here the same program, the tests also run on clusters of three without certificates: once, not twice.
ln -s etcd "$work/etcd-last-release"

cd tests/etcd/common
events="$target/etcd-tests.json"
package=go.etcd.io/etcd/tests/v3/common
flags=(-count=1 -timeout=30m -trimpath -tags=e2e)
skipped='/QuorumLastVersion|//QuorumLastVersion|///QuorumLastVersion'
export CGO_ENABLED=0 GOFLAGS=-mod=readonly
: >"$events"
if [[ -z ${LEFT_OUT:-} ]]; then
  names=$(sed -n 's/^  \(Test[A-Za-z_]*\)$/\1/p' left_out.txt)
  # go reports nothing of a test that it was told to skip; this does, for those that exist.
  go test "${flags[@]}" -list=. "$package" | grep -Fx "$names" | sed 's/.*/{"Action":"skip","Test":"&"}/' >"$events"
  skipped="^($(paste -sd'|' <<<"$names"))\$|$skipped"
fi
# go's own verdict does not count: variants that are left out fail. A failed build ends no test, which the judge reports.
go test -json "${flags[@]}" "-skip=$skipped" ${TESTS:+"-run=$TESTS"} "$package" -args -bin-dir="$work" >>"$events" || true
"$target/debug/etcd-tests" "judge${TESTS:+-some}" left_out.txt <"$events"
