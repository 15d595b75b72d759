#!/usr/bin/env bash
# Builds both images with Buildah and writes them to target/images as archives: tests/images.sh [--docker|--arm64] [DIR]
#
# --docker uses the caller's Docker daemon instead. The binaries come from DIR, or else from tests/release.sh. TAG sets the tag, and OUT the
# directory of the archives. With --arm64, DIR has the cross-built binaries of tests/arm64/build.sh.
set -euo pipefail
cd "$(dirname "$0")/.."
if [[ ${1:-} == --docker ]]; then
  builder=docker
  remedy="install it"
  shift
else
  source tests/isolate.sh
  builder=buildah
  remedy="install it (apt-get install buildah), or use Docker with \`make images DOCKER=1\` or \`make dist DOCKER=1\`"
fi
if ! command -v "$builder" >/dev/null; then
  echo "images: $builder is not on the PATH: $remedy" >&2
  exit 2
fi
tag=${TAG:-$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)}
out=${OUT:-target/images}
objcopy=objcopy platform=() local_tag=$tag
if [[ $builder == buildah && ${1:-} == --arm64 ]]; then
  shift
  : "${1:?--arm64 needs the directory of the binaries}"
  # Another tag keeps the image from replacing this machine's in Buildah's store.
  objcopy=aarch64-linux-gnu-objcopy platform=(--platform linux/arm64) local_tag=$tag-arm64
fi
bin=${1:-${CARGO_TARGET_DIR:-target}/release}
(($#)) || bash tests/release.sh outrigger outrigger-operator
for name in outrigger outrigger-operator; do
  files=$out/context/images/$name
  rm -rf "$out/context" && mkdir -p "$files"
  "$objcopy" --strip-all "$bin/$name" "$files/$name"
  # The test build is linked dynamically, so its images also get its libraries.
  mapfile -t libraries < <(ldd "$bin/$name" 2>/dev/null | grep -o '/[^ ]*')
  if ((${#libraries[@]})); then cp --dereference --parents "${libraries[@]}" "$files"; fi
  flags=(--quiet --file "$PWD/Dockerfile" --build-context "binaries=$(realpath "$out/context")" --target "$name" --tag "$name:$local_tag" "${platform[@]}")
  if [[ $builder == buildah ]]; then
    buildah --storage-driver vfs bud --isolation chroot --pull-never --build-arg TARGETARCH= "${flags[@]}" "$out/context" >/dev/null
    rm -f "$out/$name.tar"
    buildah --storage-driver vfs push --quiet "$name:$local_tag" "oci-archive:$out/$name.tar:docker.io/library/$name:$tag" >/dev/null
  else
    docker build "${flags[@]}" "$out/context" >/dev/null
    docker save --output "$out/$name.tar" "$name:$tag"
  fi
  printf '%-20s %5.1f MB binary\n' "$name:$tag" "$(stat -c %s "$files/$name")e-6"
done
