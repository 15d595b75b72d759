#!/usr/bin/env bash
# Builds both images from the static binaries of tests/release.sh: with buildah where it is there, else with docker. Writes them to target/images as
# OCI archives with buildah; docker keeps them in its own store.
#
# tests/images.sh DIR takes the binaries from DIR instead. TAG sets the tag, and OUT the directory of the archives.
set -euo pipefail
cd "$(dirname "$0")/.."
tag=${TAG:-$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)}
out=${OUT:-target/images}
bin=${1:-target/release}
(($#)) || bash tests/release.sh
for name in outrigger outrigger-operator; do
  files=$out/context/images/$name
  rm -rf "$out/context" && mkdir -p "$files"
  objcopy --strip-all "$bin/$name" "$files/$name"
  # The test build is linked dynamically, so its images also get its libraries.
  mapfile -t libraries < <(ldd "$bin/$name" 2>/dev/null | grep -o '/[^ ]*')
  if ((${#libraries[@]})); then cp --dereference --parents "${libraries[@]}" "$files"; fi
  flags=(--quiet --file "$PWD/Dockerfile" --build-context "binaries=$(realpath "$out/context")" --target "$name" --tag "$name:$tag")
  if command -v buildah >/dev/null; then
    buildah --storage-driver vfs bud --isolation chroot --pull-never --build-arg TARGETARCH= "${flags[@]}" "$out/context" >/dev/null
    rm -f "$out/$name.tar"
    buildah --storage-driver vfs push --quiet "$name:$tag" "oci-archive:$out/$name.tar:docker.io/library/$name:$tag" >/dev/null
  else
    docker build "${flags[@]}" "$out/context" >/dev/null
  fi
  printf '%-20s %5.1f MB binary\n' "$name:$tag" "$(stat -c %s "$files/$name")e-6"
done
