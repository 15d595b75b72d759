#!/usr/bin/env bash
# Tests software that uses etcd over HTTP: tests/consumers/run.sh [etcd3gw|tooz|patroni]...; all of them without an argument.
set -euo pipefail
cd "$(dirname "$0")/../.."
source tests/isolate.sh
bash tests/deps.sh consumers
export OUTRIGGER_BIN=${OUTRIGGER_BIN:-$(bash tests/build.sh --quiet)/outrigger}
python=$(bash tests/clients/build.sh consumers)
(($#)) || set -- etcd3gw tooz patroni
for name; do
  case $name in
  etcd3gw | tooz)
    timeout --signal=KILL 300 unshare --map-root-user --net --pid --kill-child --mount-proc \
      "$python" tests/consumers/openstack.py "$name" "$OUTRIGGER_BIN"
    ;;
  patroni) ${CARGO:-cargo} test --locked --workspace --test patroni -- --nocapture ;;
  *)
    echo "unknown test \"$name\": expected etcd3gw, tooz or patroni" >&2
    exit 2
    ;;
  esac
done
