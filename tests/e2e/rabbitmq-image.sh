#!/usr/bin/env bash
# Builds localhost/outrigger-test/rabbitmq:1 from Debian's packages, and prints the path of its OCI archive: rabbitmq-image.sh SIDECAR
#
# The wrapper runs in this image, so it also gets the libraries of the sidecar's binary.
set -euo pipefail
cd "$(dirname "$0")/../.."
source tests/isolate.sh
archive=${OUTRIGGER_CACHE:-$PWD/.cache}/rabbitmq-image/rabbitmq.tar
if [[ ! -f $archive || tests/e2e/rabbitmq-image.sh -nt $archive ]]; then
  # The packages are named, because an installed dependency would not be unpacked.
  debs=$(bash tests/debs.sh singleton-rabbitmq rabbitmq-server \
    erlang-{asn1,base,crypto,eldap,ftp,inets,mnesia,os-mon,public-key,runtime-tools,snmp,ssl,syntax-tools,tftp,tools,xmerl})
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  root=$work/context
  mkdir -p "$root"/{bin,etc/rabbitmq,usr/lib}
  cp "$(command -v busybox)" "$root/bin"
  for applet in $(busybox --list); do [[ -e $root/bin/$applet ]] || ln -s busybox "$root/bin/$applet"; done
  cp -a "$debs"/usr/lib/{erlang,rabbitmq} "$root/usr/lib"
  echo '[rabbitmq_management].' >"$root/etc/rabbitmq/enabled_plugins"
  echo 'hosts: files dns' >"$root/etc/nsswitch.conf"
  echo 'loopback_users = none' >"$root/etc/rabbitmq/rabbitmq.conf"
  echo 'rabbitmq:x:1000:1000::/dev/shm:/bin/sh' >"$root/etc/passwd"
  # A library that this machine lacks is among the unpacked packages.
  libraries=$(echo "$debs"/usr/lib/*-linux-gnu)
  LD_LIBRARY_PATH=$libraries ldd "$1" "$root"/usr/lib/erlang/{erts-*/bin/beam.smp,erts-*/bin/epmd,lib/crypto-*/priv/lib/crypto.so} |
    grep -o '/[^ ]* (' | cut -d' ' -f1 | sort -u | while read -r library; do install -D "$library" "$root${library#"$debs"}"; done
  cat >"$work/Dockerfile" <<'END'
FROM scratch
COPY . /
ENV PATH=/usr/lib/rabbitmq/bin:/usr/lib/erlang/bin:/bin HOME=/dev/shm LANG=C.UTF-8 RABBITMQ_LOGS=-
ENV RABBITMQ_MNESIA_BASE=/data/mnesia RABBITMQ_LOG_BASE=/dev/shm
USER 1000:1000
CMD ["rabbitmq-server"]
END
  buildah=(buildah --root "$work/store" --runroot "$work/run" --storage-driver vfs)
  image=localhost/outrigger-test/rabbitmq:1
  "${buildah[@]}" bud --isolation chroot --quiet --file "$work/Dockerfile" --tag "$image" "$root" >/dev/null
  mkdir -p "${archive%/*}"
  rm -f "$archive.partial"
  "${buildah[@]}" push --quiet "$image" "oci-archive:$archive.partial:$image"
  mv "$archive.partial" "$archive"
fi
echo "$archive"
