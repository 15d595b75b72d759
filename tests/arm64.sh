#!/usr/bin/env bash
# Tests the arm64 release files on an amd64 machine, under qemu-user: tests/arm64.sh [files|smoke|volumes|pages]...
#
# `files` builds the release files of both architectures into OUT; the other parts run the binaries in its archives.
# BIN and ARM64_BIN name existing binaries, and FILTER selects tests.
set -euo pipefail
cd "$(dirname "$0")/.."
source tests/isolate.sh
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
export OUT=${OUT:-target/test-arm64}
programs=(outrigger outrigger-local outrigger-operator kubectl-outrigger)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
amd64=$work/outrigger-$version-linux-amd64/bin
arm64=$work/outrigger-$version-linux-arm64/bin

fail() {
  echo "FAILED: $*" >&2
  exit 1
}

unpack() {
  local arch
  if [[ ! -d $arm64 ]]; then
    for arch in amd64 arm64; do tar --extract --directory "$work" --file "$OUT/outrigger-$version-linux-$arch.tar.gz"; done
  fi
}

# emulate QEMU_FLAG...: writes a wrapper for each program into $work, so that the kernel needs no binfmt handler.
emulate() {
  local program
  unpack
  for program in "${programs[@]}"; do
    printf '#!/bin/bash\nexec %s"$@"\n' "$(printf '%q ' "$(command -v qemu-aarch64)" "$@" "$arm64/$program")" >"$work/$program"
    chmod +x "$work/$program"
    [[ $("$work/$program" --version) == *" $version ("?*")" ]] || fail "$program does not print its version under qemu $*"
  done
}

# One test at a time, because an emulated member needs several times the CPU.
run_tests() {
  OUTRIGGER_BIN=$work/outrigger OUTRIGGER_LOCAL_BIN=$work/outrigger-local OUTRIGGER_ARM64_BIN=$work/outrigger OUTRIGGER_AMD64_BIN=$amd64/outrigger \
    ${CARGO:-cargo} test --locked --workspace --no-fail-fast "${@/#/--test=}" -- --test-threads=1 ${FILTER:+"$FILTER"}
}

# `outrigger elect` executes itself, which takes a binfmt handler. It also adopts orphans, which Debian 12's qemu refuses.
# qemu-user has no seccomp, so a singleton's files are tested without the filter, and the test of the filter is skipped.
smoke() {
  local qemu
  qemu=$(bash tests/conda.sh qemu-execve-aarch64=10.2.2)/qemu-execve-aarch64
  unpack
  # This CPU has only the instructions of ARMv8.0.
  OUTRIGGER_TEST_GATE_ONLY=1 QEMU_CPU=cortex-a53 OUTRIGGER_BIN=$arm64/outrigger OUTRIGGER_LOCAL_BIN=$arm64/outrigger-local bash tests/arm64/binfmt.sh "$qemu" \
    "${CARGO:-cargo}" test --locked --workspace --test=smoke -- --test-threads=1 --skip=files::every_revision ${FILTER:+"$FILTER"}
}

files() {
  bash tests/deps.sh images
  ARCHES="amd64 arm64" GZIP_LEVEL=1 bash scripts/dist.sh archive images multiarch sbom index
  bash tests/dist.sh contents
}

# Some arm64 kernels use 64 KiB pages. They cannot load segments with a smaller alignment, and an allocator must not assume 4 KiB.
pages() {
  local program alignment
  emulate -cpu neoverse-n1 -p 65536
  for program in "${programs[@]}"; do
    alignment=$(readelf --wide --segments "$arm64/$program" | awk '$1 == "LOAD" { print $NF }' | sort -u)
    [[ $alignment == 0x10000 ]] || fail "the segments of $program are aligned to $alignment, not 0x10000"
  done
  run_tests arm64
}

bash tests/deps.sh arm64
bash tests/deps.sh qemu-user
[[ $(uname -m) == x86_64 ]] || fail "this needs an amd64 machine: on $(uname -m), run make test"
(($#)) || set -- files smoke volumes pages
for part; do
  echo "=== $part"
  case $part in
  files) files ;;
  smoke) smoke ;;
  volumes)
    emulate -cpu neoverse-n1
    run_tests arm64 stored_data
    ;;
  pages) pages ;;
  *) fail "invalid part \"$part\": expected files, smoke, volumes or pages" ;;
  esac
done
echo "passed: $*"
