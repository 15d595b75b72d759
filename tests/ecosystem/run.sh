#!/usr/bin/env bash
# Tests migrations from etcd, and software that was written for etcd: tests/ecosystem/run.sh [PYTEST_ARGUMENT...]
set -euo pipefail
cd "$(dirname "$0")/../.."
source tests/isolate.sh
OUTRIGGER_BIN=${OUTRIGGER_BIN:-$(bash tests/build.sh --quiet --bin=outrigger)/outrigger}
OUTRIGGER_ETCD_DIR=$(bash tests/etcd/build.sh)
bash tests/deps.sh sqlite
export OUTRIGGER_BIN OUTRIGGER_ETCD_DIR
exec "$(bash tests/clients/build.sh conformance)" -m pytest --quiet tests/ecosystem "$@"
