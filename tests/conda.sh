#!/usr/bin/env bash
# Installs conda-forge packages into the cache once, and prints the directory of their programs: tests/conda.sh PACKAGE=VERSION...
set -euo pipefail
cd "$(dirname "$0")/.."
source tests/isolate.sh
: "${1:?usage: tests/conda.sh PACKAGE=VERSION...}"
root=${OUTRIGGER_CACHE:-$PWD/.cache}/conda
prefix=$root/${1/=/-}
# Two runs may start at once; the second waits and then finds the packages installed.
mkdir -p "$root"
exec 9>"$root/.lock"
flock 9
if [[ $(cat "$prefix/.installed" 2>/dev/null) != "$*" ]]; then
  if ! command -v micromamba >/dev/null; then
    echo "cannot install $*: put micromamba on the PATH" >&2
    exit 1
  fi
  echo "installing $*" >&2
  rm -rf "$prefix"
  micromamba create --quiet --yes --root-prefix "$root" --prefix "$prefix" --override-channels --channel conda-forge "$@" >&2
  echo "$*" >"$prefix/.installed"
fi
echo "$prefix/bin"
