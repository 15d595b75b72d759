#!/usr/bin/env bash
# A real Kubernetes control plane on three members of Outrigger: tests/scale.sh [faults|compare]...; both without an argument.
#
# faults: members are killed, left behind and wiped under it. compare: fake nodes and pods, beside the same on etcd; COMPARE_FLAGS="--nodes 50"
# for another size. Nothing of it needs root, and all of it ends with the script.
set -euo pipefail
cd "$(dirname "$0")/.."
source tests/isolate.sh
kubernetes=$(bash tests/cluster/build.sh where kubernetes)
bin=$(PROFILE=${PROFILE:-release} bash tests/build.sh --quiet)
run() {
  "${CARGO_TARGET_DIR:-target}/debug/outrigger-scale" --outrigger "$bin/outrigger" --kubernetes "$kubernetes" "$@"
}
for proof in "${@:-faults compare}"; do
  for name in $proof; do
    case $name in
    faults) run faults ;;
    compare)
      kwok=$(bash tests/cluster/build.sh where kwok)
      # shellcheck disable=SC2086 # Several flags in one variable.
      run compare --etcd "$(bash tests/etcd/build.sh)/etcd" --kwok "$kwok/kwok" ${COMPARE_FLAGS:-}
      ;;
    *)
      echo "tests/scale.sh: no proof is named '$name': faults compare" >&2
      exit 2
      ;;
    esac
  done
done
