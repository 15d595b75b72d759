#!/usr/bin/env bash
# Runs a command whose processes can execute arm64 programs: tests/arm64/binfmt.sh QEMU COMMAND...
#
# The handler is registered in a new user namespace, so the rest of the machine does not see it. That needs Linux 6.7 or later.
set -euo pipefail
cd "$(dirname "$0")/../.."
source tests/isolate.sh
# The ELF header of an aarch64 program, and the bits of it that must match.
magic='\x7fELF\x02\x01\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x02\x00\xb7\x00'
mask='\xff\xff\xff\xff\xff\xff\xff\x00\xff\xff\xff\xff\xff\xff\xff\xff\xfe\xff\xff\xff'
# shellcheck disable=SC2016 # The inner shell expands these.
exec unshare --map-root-user --mount bash -ec '
  mount -t binfmt_misc binfmt_misc /proc/sys/fs/binfmt_misc || { echo "a private binfmt handler needs Linux 6.7 or later" >&2; exit 1; }
  printf %s "$0" >/proc/sys/fs/binfmt_misc/register
  exec "$@"' ":aarch64:M::$magic:$mask:${1:?usage: tests/arm64/binfmt.sh QEMU COMMAND...}:P" "${@:2}"
