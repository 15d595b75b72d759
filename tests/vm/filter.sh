#!/usr/bin/env bash
# Runs the tests of outrigger-seccomp on Debian's kernel, in a guest without a network device: tests/vm/filter.sh amd64|arm64
#
# qemu-user has neither seccomp nor ptrace, so arm64 needs a whole emulated system. FILTER selects tests.
set -euo pipefail
cd "$(dirname "$0")/../.."
source tests/isolate.sh
arch=${1:-}
case $arch in
amd64)
  cpu=x86_64 options="console=ttyS0 no_timer_check"
  host=$(bash tests/debs.sh qemu-amd64 qemu-system-x86 busybox-static)
  machine=(-cpu "qemu64,+rdrand" -L "$host/usr/share/qemu" -L "$host/usr/share/seabios")
  ;;
arm64)
  cpu=aarch64 options=console=ttyAMA0
  host=$(bash tests/debs.sh qemu-arm64 qemu-system-arm busybox-static)
  machine=(-machine virt -cpu cortex-a53)
  source tests/arm64/toolchain.sh
  ;;
*)
  echo "invalid architecture \"$arch\": expected amd64 or arm64" >&2
  exit 2
  ;;
esac
guest=$(bash tests/debs.sh "--arch=$arch" "guest-$arch" "linux-image-cloud-$arch" busybox-static)

# The guest has no C library. With these flags in a directory of their own, no other build is invalidated.
built=$(RUSTFLAGS="-C target-feature=+crt-static" ${CARGO:-cargo} test --locked --package outrigger-seccomp --test filter --no-run \
  --target "$cpu-unknown-linux-gnu" --target-dir "${CARGO_TARGET_DIR:-target}/filter-$arch" --message-format json-render-diagnostics)

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$work"/root/{bin,dev,etc,proc,tmp}
install tests/vm/filter-init "$work/root/init"
install "$guest/bin/busybox" "$work/root/bin"
install "$(sed -n 's|.*"executable":"\([^"]*\)".*|\1|p' <<<"$built")" "$work/root/bin/filter"
(cd "$work/root" && chmod -R a+rX . && find . | "$host/bin/busybox" cpio -o -H newc -R 0:0) >"$work/initramfs"

# With two CPUs, the program runs at the same time as its tracer.
LD_LIBRARY_PATH=$host/usr/lib/x86_64-linux-gnu:$host/lib/x86_64-linux-gnu timeout --foreground --verbose 30m \
  "$host/usr/bin/qemu-system-$cpu" -accel tcg "${machine[@]}" -smp 2 -m 512 \
  -nodefaults -no-user-config -nic none -display none -no-reboot -serial stdio -kernel "$guest"/boot/vmlinuz-* -initrd "$work/initramfs" \
  -append "$options quiet panic=-1 mitigations=off cryptomgr.notests -- ${FILTER:-}" </dev/null | tee "$work/console"
if ! grep -q '^guest exit status 0' "$work/console" || ! grep -q '^test result: ok. [1-9]' "$work/console"; then
  echo "a test of the filter failed on $arch, or none ran" >&2
  exit 1
fi
