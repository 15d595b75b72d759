#!/usr/bin/env bash
# An image with a program, its shared libraries and busybox, localhost/outrigger-test/NAME:1 by the program's name: tests/e2e/image.sh PROGRAM FILE.tar. Built once.
# With LIBRARIES_OF, it has the shared libraries of that program instead.
set -euo pipefail
source "$(dirname "$0")/../isolate.sh"
[[ $# -eq 2 ]] || { echo "usage: image.sh PROGRAM FILE.tar" >&2; exit 1; }
name=$(basename "$1")
image=localhost/outrigger-test/$name:1
[[ -f $2 && $2 -nt $1 ]] && exit 0
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/context"
cp "$1" "$work/context/$name"
cp "$(command -v busybox)" "$work/context/busybox"
{ ldd "${LIBRARIES_OF:-$1}" 2>/dev/null || true; } | { grep -o '/[^ ]*' || true; } | xargs -r cp --parents -t "$work/context"
printf 'FROM scratch\nCOPY . /\nUSER 65532:65532\n' >"$work/Dockerfile"
# A temporary store. vfs and chroot, because a container may not allow overlays and namespaces.
buildah=(buildah --root "$work/store" --runroot "$work/run" --storage-driver vfs)
"${buildah[@]}" bud --isolation chroot --quiet --file "$work/Dockerfile" --tag "$image" "$work/context" >/dev/null
mkdir -p "$(dirname "$2")"
rm -f "$2.partial"
"${buildah[@]}" push --quiet "$image" "oci-archive:$2.partial:$image"
mv "$2.partial" "$2"
