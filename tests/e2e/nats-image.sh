#!/usr/bin/env bash
# Builds localhost/outrigger-test/nats-server:1 from Debian's package and prints the path of its OCI archive. Built once.
set -euo pipefail
cd "$(dirname "$0")/../.."
source tests/isolate.sh
cache=${OUTRIGGER_CACHE:-$PWD/.cache}/nats-image
if [[ ! -f $cache/nats-server.tar ]]; then
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  # The package is only unpacked, because installing it would start a server.
  (cd "$work" && { apt-get download -qq nats-server || { apt-get update -qq && apt-get download -qq nats-server; }; }) >&2
  dpkg --extract "$work"/nats-server_*.deb "$work/root"
  bash tests/e2e/image.sh "$work/root/usr/sbin/nats-server" "$cache/nats-server.tar" >&2
fi
echo "$cache/nats-server.tar"
