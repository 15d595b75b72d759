#!/usr/bin/env bash
# Tests the Dockerfile, `make deploy` and docs/tutorial.md in a fresh clone: tests/docker/run.sh [build|tutorial|shell [COMMAND...]]
#
# `build` only builds the images, with a private Docker daemon whose data stays in the cache. `tutorial`, the default, then starts a
# registry and the test cluster, and runs the page's commands. `shell` starts a shell there instead.
# The clone has the last commit of this repository, or of OUTRIGGER_TEST_SOURCE.
set -euo pipefail
cd "$(dirname "$0")/../.."
source tests/isolate.sh
root=$PWD
mode=${1:-tutorial}
state=$(realpath -m "${OUTRIGGER_CACHE:-.cache}/docker")

fail() {
  echo "FAILED: $*" >&2
  exit 1
}

[[ $mode =~ ^(build|tutorial|shell)$ ]] || fail "invalid mode \"$mode\": expected build, tutorial or shell"
[[ $(id -u) == 0 ]] || fail "the Docker daemon needs root"
bash tests/deps.sh docker
bash tests/deps.sh venv
programs=$(bash tests/debs.sh docker docker.io containerd tini docker-registry socat libwrap0)
buildx=$(bash tests/conda.sh docker-buildx=0.34.1)/docker-buildx
mkdir -p "$state"
exec 9>"$state/lock"
flock --nonblock 9 || fail "another run is using $state"

work=$(mktemp -d)
clone=$work/outrigger
source tests/docker/services.sh
source tests/docker/base-images.sh
clean_up() {
  stop_services
  if [[ -n ${cluster_started:-} ]]; then bash tests/cluster/clusterctl.sh down; fi
  rm -rf --one-file-system "$work" "$state/enter"
}
trap clean_up EXIT

LD_LIBRARY_PATH=$programs/usr/lib/$(uname -m)-linux-gnu:$programs/lib/$(uname -m)-linux-gnu
export LD_LIBRARY_PATH PATH=$programs/usr/bin:$programs/usr/sbin:$PATH DOCKER_HOST=unix://$work/docker.sock DOCKER_CONFIG=$work/home/.docker
mkdir -p "$DOCKER_CONFIG/cli-plugins"
ln -s "$buildx" "$DOCKER_CONFIG/cli-plugins"
git -c advice.detachedHead=false clone --quiet "${OUTRIGGER_TEST_SOURCE:-$root}" "$clone"
commit=${OUTRIGGER_COMMIT:-$(git -C "$clone" rev-parse --short=8 HEAD)}

echo "=== images"
start_docker
make_base_images
# Compiling comes before the cluster, which would compete for the CPU. `make deploy` then finds the layers in the cache.
build=(docker buildx build --progress plain --platform "linux/$(dpkg --print-architecture)" --build-arg "OUTRIGGER_COMMIT=$commit" --build-arg QUICK=1)
for image in outrigger outrigger-operator; do
  "${build[@]}" --load --target "$image" --tag "$image:test" "$clone" &>"$state/$image.log" || fail "cannot build $image: $(tail -n 40 "$state/$image.log")"
  docker run --rm --network none "$image:test" --version | grep -F "(${commit:0:8})" || fail "$image does not print the commit $commit"
done
echo "=== a source edit"
edited=operator/plugin/src/lib.rs
echo "// $work" >>"$clone/$edited"
"${build[@]}" --target kubectl-outrigger --output "$work/edited" "$clone" &>"$state/edit.log" || fail "cannot build after an edit: $(tail -n 40 "$state/edit.log")"
compiled=$(sed -n 's/.* Compiling \([^ ]*\) .*/\1/p' "$state/edit.log" | sort -u | xargs)
# If the first builds came from the layer cache, the edited crate may not be the only one of the workspace that is outdated.
[[ $compiled == *outrigger-plugin* && $compiled =~ ^(outrigger-[a-z-]+\ ?)+$ ]] || fail "an edit to $edited compiled: $compiled"
git -C "$clone" checkout --quiet "$edited"
docker image prune --force >/dev/null
[[ $mode != build ]] || exit 0

echo "=== cluster"
cluster_started=1
# The tutorial needs an empty cluster.
bash tests/cluster/clusterctl.sh down
bash tests/cluster/clusterctl.sh up 9>&-
start_registry
enter=(env -i --chdir "$clone" "PATH=$PATH" "HOME=$work/home" "TERM=${TERM:-dumb}" LANG=C.UTF-8 "DOCKER_HOST=$DOCKER_HOST"
  "OUTRIGGER_COMMIT=${OUTRIGGER_COMMIT:-}" REGISTRY=localhost:5000 "${state%/*}/cluster/bin/enter")

echo "=== $mode"
if [[ $mode == shell ]]; then
  printf '#!/bin/bash\nexec %s "$@"\n' "${enter[*]@Q}" | install /dev/stdin "$state/enter"
  echo "REGISTRY is set. Other terminals can join with: $state/enter bash"
  shift
  "${enter[@]}" "${@:-bash}"
elif ! "${enter[@]}" "$(python3 -c 'import sys; print(sys.executable)')" "$root/tests/docker/tutorial.py" docs/tutorial.md; then
  "${enter[@]}" kubectl get pods,events --all-namespaces >"$state/objects.log" || true
  fail "docs/tutorial.md; the cluster's pods and Events are in $state/objects.log"
fi
