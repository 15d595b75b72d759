#!/usr/bin/env bash
# Tests OpenStack's libraries, which use etcd over HTTP: tests/consumers/run.sh [etcd3gw|tooz]...; both without an argument.
set -euo pipefail
cd "$(dirname "$0")/../.."
source tests/isolate.sh
bash tests/deps.sh consumers
export OUTRIGGER_BIN=${OUTRIGGER_BIN:-$(bash tests/build.sh --quiet)/outrigger}
python=$(bash tests/clients/build.sh consumers)
(($#)) || set -- etcd3gw tooz
for name; do
  case $name in
  etcd3gw | tooz)
    timeout --signal=KILL 300 unshare --map-root-user --net --pid --kill-child --mount-proc \
      "$python" tests/consumers/openstack.py "$name" "$OUTRIGGER_BIN"
    ;;
  *)
    echo "unknown test \"$name\": expected etcd3gw or tooz" >&2
    exit 2
    ;;
  esac
done
