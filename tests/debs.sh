#!/usr/bin/env bash
# Unpacks Debian packages into the cache once, and prints the directory: tests/debs.sh [--arch=ARCH] NAME PACKAGE...
#
# Dependencies are included unless they are installed. No maintainer script runs, so no service starts and no binfmt handler is registered.
# The caller sets PATH and LD_LIBRARY_PATH. Symbolic links are unchanged: an absolute one points outside the directory.
set -euo pipefail
cd "$(dirname "$0")/.."
source tests/isolate.sh
arch=
if [[ ${1:-} == --arch=* ]]; then
  arch=${1#*=}
  shift
fi
if [[ $# -lt 2 || ! $1 =~ ^[a-z0-9][a-z0-9_.-]*$ ]]; then
  echo "usage: tests/debs.sh [--arch=ARCH] NAME PACKAGE... (NAME is a directory name in lower case)" >&2
  exit 2
fi
root=$(realpath -m "${OUTRIGGER_CACHE:-.cache}/debs")
prefix=$root/$1
mkdir -p "$root"
# Two runs may start at once; the second waits and then finds the packages unpacked.
exec 9>"$root/.$1.lock"
flock 9
shift

installed() { dpkg-query -W -f '${db:Status-Status} ${Package}\n' | sed -n 's/^installed //p' | LC_ALL=C sort -u; }

# A cache may move to a machine with fewer packages, where it would lack dependencies.
if [[ $(cat "$prefix/.unpacked" 2>/dev/null) != "${arch:+$arch: }$*" || -n $(installed | LC_ALL=C comm -13 - "$prefix/.host-packages") ]]; then
  echo "unpacking $*" >&2
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  mkdir -p "$work"/{lists,archives}/partial
  # With its own lists and archives, apt needs neither root nor the system's locks. Its update hooks are cleared,
  # because they would act on the system's directories.
  printf '#clear APT::Update::Post-Invoke;\n#clear APT::Update::Post-Invoke-Success;\n' >"$work/apt.conf"
  apt=(apt-get -qq -c "$work/apt.conf" -o "Dir::State::lists=$work/lists" -o "Dir::Cache=$work" -o Dir::Cache::pkgcache=pkgcache.bin
    -o Debug::NoLocking=1 -o "APT::Sandbox::User=$(id -un)" -o Acquire::Retries=3)
  # No installed package can be a dependency of another architecture's.
  if [[ -n $arch ]]; then apt+=(-o "APT::Architecture=$arch" -o "APT::Architectures=$arch" -o Dir::State::status=/dev/null); fi
  "${apt[@]}" update >&2
  "${apt[@]}" install --download-only --reinstall --no-install-recommends "$@" >&2
  rm -rf "$prefix"
  mkdir "$prefix"
  for package in "$work"/archives/*.deb; do dpkg -x "$package" "$prefix"; done
  installed >"$prefix/.host-packages"
  echo "${arch:+$arch: }$*" >"$prefix/.unpacked"
fi
echo "$prefix"
