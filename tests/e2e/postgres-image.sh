#!/usr/bin/env bash
# Builds the image of examples/postgres and prints the path of its OCI archive. The result is cached until the Dockerfile changes.
#
# The base image is bootstrapped from Debian's packages, so no container registry is needed. Run as root.
set -euo pipefail
cd "$(dirname "$0")/../.."
source tests/isolate.sh
example=examples/postgres
image=docker.io/library/patroni:17
cache=${OUTRIGGER_CACHE:-$PWD/.cache}/postgres-image
archive=$cache/$(sha256sum <"$example/Dockerfile" | cut -c 1-16).tar
if [[ ! -f $archive ]]; then
  bash tests/deps.sh postgres >&2
  base=$(sed -n 's/^FROM //p' "$example/Dockerfile")
  suite=${base#debian:}
  suite=${suite%-slim}
  work=$(mktemp -d)
  trap 'rm -rf --one-file-system "$work"' EXIT
  mkdir -p "$cache"
  if [[ ! -f $cache/$suite.rootfs ]]; then
    # As in Debian's slim images: no manuals, and packages start no services.
    # shellcheck disable=SC2016 # mmdebstrap passes the root directory as $1
    mmdebstrap --quiet --variant=minbase --format=tar \
      --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/locale/*' --dpkgopt=force-unsafe-io \
      --customize-hook='printf "#!/bin/sh\nexit 101\n" >"$1/policy-rc.d" && chmod +x "$1/policy-rc.d"' \
      "$suite" "$work/rootfs" http://deb.debian.org/debian >&2
    mv "$work/rootfs" "$cache/$suite.rootfs"
  fi
  buildah=(buildah --root "$work/store" --runroot "$work/run" --storage-driver vfs)
  container=$("${buildah[@]}" from scratch)
  "${buildah[@]}" add --quiet "$container" "$cache/$suite.rootfs" / >&2
  # mmdebstrap removes this file from its usual place.
  "${buildah[@]}" run --isolation chroot "$container" /bin/mv /policy-rc.d /usr/sbin/ >&2
  "${buildah[@]}" config --env PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "$container"
  "${buildah[@]}" commit --quiet --rm "$container" "docker.io/library/$base" >&2
  "${buildah[@]}" bud --isolation chroot --pull-never --tag "$image" "$example" >"$work/log" 2>&1 || { tail -n 40 "$work/log" >&2 && exit 1; }
  "${buildah[@]}" push --quiet "$image" "oci-archive:$work/image.tar:$image" >&2
  mv "$work/image.tar" "$archive"
fi
echo "$archive"
