#!/usr/bin/env bash
# Builds localhost/outrigger-test/programs:1 with Debian's nginx, gosu and JVM, and prints the path of its OCI archive: programs-image.sh SIDECAR
#
# The wrapper runs in this image, so it also gets the libraries of the sidecar's binary.
set -euo pipefail
cd "$(dirname "$0")/../.."
source tests/isolate.sh
archive=${OUTRIGGER_CACHE:-$PWD/.cache}/programs-image/programs.tar
if [[ ! -f $archive || -n $(find tests/e2e/programs "$0" -newer "$archive") ]]; then
  bash tests/deps.sh java >&2
  debs=$(bash tests/debs.sh singleton-programs nginx gosu)
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  root=$work/context
  mkdir -p "$root"/{etc,var/lib/nginx,var/log/nginx}
  cp "$debs"/usr/sbin/{nginx,gosu} "$(command -v busybox)" tests/e2e/programs/{nginx.conf,entrypoint.sh} "$root"
  javac -d "$root" tests/e2e/programs/Busy.java
  jlink --add-modules jdk.httpserver --output "$root/jvm"
  printf 'root:x:0:0::/:/busybox\nnobody:x:65534:65534::/:/busybox\n' >"$root/etc/passwd"
  printf 'root:x:0:\nnogroup:x:65534:\n' >"$root/etc/group"
  # A library that a program finds beside itself is in the image already.
  { ldd "$1" "$root"/{nginx,gosu,jvm/bin/java,jvm/lib/server/libjvm.so} "$root"/jvm/lib/*.so 2>/dev/null || true; } |
    grep -o '/lib[^ :]*' | sort -u | while read -r library; do
    if [[ -e $library ]]; then cp --parents "$library" "$root"; fi
  done
  printf 'FROM scratch\nCOPY . /\nSTOPSIGNAL SIGQUIT\n' >"$work/Dockerfile"
  buildah=(buildah --root "$work/store" --runroot "$work/run" --storage-driver vfs)
  image=localhost/outrigger-test/programs:1
  "${buildah[@]}" bud --isolation chroot --quiet --file "$work/Dockerfile" --tag "$image" "$root" >/dev/null
  mkdir -p "${archive%/*}"
  rm -f "$archive.partial"
  "${buildah[@]}" push --quiet "$image" "oci-archive:$archive.partial:$image"
  mv "$archive.partial" "$archive"
fi
echo "$archive"
