#!/usr/bin/env bash
# Runs clusterctl, and builds it when it is not there: tests/cluster/clusterctl.sh up|down|status|load|link|enter
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
source "$root/tests/isolate.sh"
binary=${OUTRIGGER_CACHE:-$root/.cache}/clusterctl/clusterctl
[[ -x $binary ]] || bash "$root/tests/cluster/build.sh" clusterctl >&2
case ${OUTRIGGER_CLUSTER_STORE:-etcd} in
etcd) ;;
outrigger) export OUTRIGGER_CLUSTER_STORE_PROGRAM=$root/target/release/outrigger ;;
*)
  echo "OUTRIGGER_CLUSTER_STORE=$OUTRIGGER_CLUSTER_STORE: etcd or outrigger is allowed" >&2
  exit 2
  ;;
esac
exec "$binary" "$@"
