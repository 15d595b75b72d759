#!/usr/bin/env bash
# Installs the Debian packages that a build or a test needs, when one is missing. With the argument `cluster`, those of the
# real Kubernetes cluster for tests too; with `chaos`, those of a private network; with `docker`, `images`, `integration`, `prometheus`, `lint`, `mkfs`, `sqlite`, `venv`, `java`, `consumers` or `daemons`, the tools of those.
set -euo pipefail
source "$(dirname "$0")/isolate.sh"
missing=()
need() { command -v "$1" >/dev/null 2>&1 || missing+=("$2"); }
need protoc protobuf-compiler
# Its own .proto files, which others import, are in a package that it only recommends.
protoc=$(command -v protoc || echo /usr/bin/protoc)
[ -e "${protoc%/*}/../include/google/protobuf/descriptor.proto" ] || missing+=(libprotobuf-dev)
need cc build-essential
need python3 python3
if [ "${1:-}" = integration ]; then need age age; need strace strace; need curl curl; need openssl openssl; need ip iproute2; need nsenter util-linux; fi
if [ "${1:-}" = prometheus ]; then need prometheus prometheus; need promtool prometheus; fi
if [ "${1:-}" = images ]; then need buildah buildah; fi
if [ "${1:-}" = docker ]; then
  need mmdebstrap mmdebstrap
  need dpkg-scanpackages dpkg-dev
  need ip iproute2
  need pkill procps
  need curl curl
fi
if [ "${1:-}" = names ]; then need mmdebstrap mmdebstrap; need ip iproute2; fi
# Unlike qemu-user-static, this package registers no binfmt handler.
if [ "${1:-}" = qemu-user ]; then need qemu-aarch64 qemu-user; fi
if [ "${1:-}" = arm64 ]; then
  need aarch64-linux-gnu-gcc gcc-aarch64-linux-gnu
  [ -e /usr/aarch64-linux-gnu/lib/libc.a ] || missing+=(libc6-dev-arm64-cross)
fi
if [ "${1:-}" = sqlite ]; then need sqlite3 sqlite3; fi
if [ "${1:-}" = mkfs ]; then need mkfs.ext4 e2fsprogs; need mkfs.xfs xfsprogs; fi
if [ "${1:-}" = lint ]; then need shellcheck shellcheck; fi
if [ "${1:-}" = venv ]; then python3 -c 'import ensurepip' 2>/dev/null || missing+=(python3-venv); fi
if [ "${1:-}" = postgres ]; then need mmdebstrap mmdebstrap; need buildah buildah; need openssl openssl; fi
if [ "${1:-}" = java ]; then
  need javac default-jdk-headless
  need mvn maven
fi
if [ "${1:-}" = consumers ]; then
  need ip iproute2
  need unshare util-linux
  compgen -G '/usr/lib/postgresql/*/bin/postgres' >/dev/null || missing+=(postgresql)
fi
# The servers themselves come from tests/debs.sh, because their packages would start services.
if [ "${1:-}" = daemons ]; then
  need unshare util-linux
  need setpriv util-linux
  compgen -G '/usr/lib/*/libgdbm.so.6' >/dev/null || missing+=(libgdbm6)
fi
if [ "${1:-}" = chaos ] || [ "${1:-}" = cluster ]; then
  need ip iproute2
  need nft nftables
  need nsenter util-linux
fi
if [ "${1:-}" = cluster ]; then
  need runc runc
  need /usr/lib/cni/bridge containernetworking-plugins
  need iptables iptables
  need ipset ipset
  need buildah buildah
  need busybox busybox-static
  need jq jq
fi
[ ${#missing[@]} -eq 0 ] && exit 0
if [ "$(id -u)" -ne 0 ]; then
  echo "missing packages: ${missing[*]}; install them as root: apt-get install ${missing[*]}" >&2
  exit 1
fi
# The stages of .ci/run may install at the same time, and `apt-get update` does not wait for its lock.
exec 9<"$0"
flock 9
echo "installing ${missing[*]}"
export DEBIAN_FRONTEND=noninteractive
apt-get update -qq
# Another installation may be under way, as on a machine that has just started.
apt-get install -o DPkg::Lock::Timeout=300 -y -qq --no-install-recommends "${missing[@]}" >/dev/null
