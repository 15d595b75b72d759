#!/usr/bin/env bash
# Builds both images from the static binaries of tests/release.sh: with buildah where it is there, else with docker. Writes them to target/images as
# OCI archives with buildah; docker keeps them in its own store.
#
# tests/images.sh DIR takes the binaries from DIR instead. TAG sets the tag, and OUT the directory of the archives.
set -euo pipefail
cd "$(dirname "$0")/.."
tag=${TAG:-0.1.0}
out=${OUT:-target/images}
bin=${1:-target/release}
(($#)) || bash tests/release.sh
image() {
  local name=$1 binary=$2 file=$3
  rm -rf "$out/context" && mkdir -p "$out/context"
  objcopy --strip-all "$bin/$binary" "$out/context/$binary"
  # The test build is linked dynamically, so its images also get its libraries.
  local libraries
  mapfile -t libraries < <(ldd "$bin/$binary" 2>/dev/null | grep -o '/[^ ]*')
  if ((${#libraries[@]})); then
    mkdir "$out/context/libraries"
    cp --dereference --parents "${libraries[@]}" "$out/context/libraries"
    { cat "$file" && echo 'COPY libraries /'; } >"$out/context/Dockerfile"
    file=$out/context/Dockerfile
  fi
  if command -v buildah >/dev/null; then
    buildah --storage-driver vfs bud --isolation chroot --quiet -t "$name:$tag" -f "$file" "$out/context" >/dev/null
    rm -f "$out/$name.tar"
    buildah --storage-driver vfs push --quiet "$name:$tag" "oci-archive:$out/$name.tar:docker.io/library/$name:$tag" >/dev/null
  else
    docker build --quiet -t "$name:$tag" -f "$file" "$out/context" >/dev/null
  fi
  printf '%-20s %5.1f MB binary\n' "$name:$tag" "$(stat -c %s "$out/context/$binary")e-6"
}
image outrigger outrigger sidecar/Dockerfile
image outrigger-operator outrigger-operator operator/Dockerfile
