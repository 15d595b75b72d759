#!/usr/bin/env bash
# Tests the Python, Go and Rust libraries against real sidecars: tests/conformance/run.sh libraries|release|packages [PYTEST_ARGUMENT...]
#
# OUTRIGGER_BIN and OUTRIGGER_RUST_DRIVER_BIN name binaries that are already built. FILTER selects tests by name.
set -euo pipefail
cd "$(dirname "$0")/../.."
source tests/isolate.sh
export OUTRIGGER_CACHE=${OUTRIGGER_CACHE:-$PWD/.cache}
case ${1:-} in
libraries) selection=(-m "not release and not packages" --numprocesses=3) ;;
release | packages) selection=(-m "$1") ;;
*)
  echo "usage: tests/conformance/run.sh libraries|release|packages [PYTEST_ARGUMENT...]" >&2
  exit 2
  ;;
esac
shift

OUTRIGGER_BIN=${OUTRIGGER_BIN:-$(bash tests/build.sh --quiet)/outrigger}
OUTRIGGER_RUST_DRIVER_BIN=${OUTRIGGER_RUST_DRIVER_BIN:-$(PROFILE=dev bash tests/build.sh --quiet)/rust-driver}
OUTRIGGER_GO_DRIVER_BIN=$(bash tests/clients/build.sh conformance-go)
OUTRIGGER_PYTHON=$(bash tests/clients/build.sh application-python)
export OUTRIGGER_BIN OUTRIGGER_RUST_DRIVER_BIN OUTRIGGER_GO_DRIVER_BIN OUTRIGGER_PYTHON
python=$(bash tests/clients/build.sh conformance)

status=0
"$python" -m pytest --quiet tests/conformance "${selection[@]}" -k "${FILTER:-}" "$@" || status=$?
# 5 means that no test was selected. A filter may be meant for another suite of the same make target.
[[ $status == 5 && -n ${FILTER:-} ]] || exit "$status"
