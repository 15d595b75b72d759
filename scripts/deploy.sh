#!/usr/bin/env bash
# Builds the images with Docker, installs the operator, and waits until examples/orders.yaml is Healthy: scripts/deploy.sh CONTEXT
#
# A kind cluster gets the images loaded. Any other needs REGISTRY, to which they are pushed. BUILD=0 uses the images that the chart
# names instead, and CHART selects a packaged chart. QUICK=1 builds unoptimized images.
# Keep this script compatible with the bash 3.2 and BSD tools of macOS.
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
context=${1:-}
registry=${REGISTRY:+${REGISTRY%/}/}
namespace=outrigger-demo
plugin="see docs/install.md#install-the-kubectl-plugin"
quick=
# These would send Helm to another server than the context's.
unset "${!HELM_KUBE@}"
# The build context has no .git.
commit=${OUTRIGGER_COMMIT:-}
if [[ -z $commit && -e $root/.git ]]; then commit=$(git -C "$root" rev-parse --short=8 HEAD); fi

die() {
  echo "deploy: $*" >&2
  exit 2
}
step() { printf '\n==> %s (%d:%02d)\n' "$*" $((SECONDS / 60)) $((SECONDS % 60)); }
need() { type -P "$1" >/dev/null || die "$1 is not on the PATH: install it"; }
kubectl() { command kubectl --context "$context" "$@"; }

# Before Docker 23, `docker build` does not use buildx.
build() {
  docker buildx build --platform "linux/$architecture" --provenance=false --build-arg "OUTRIGGER_COMMIT=$commit" \
    --build-arg "QUICK=$quick" --build-arg "PROGRAMS=$programs" "$@" "$root"
}

# publish IMAGE VALUE: builds an image, makes it available to the nodes, and sets the chart's VALUE to it.
publish() {
  local image=$registry$1 tag
  step "Building and publishing the image $image"
  build --load --target "$1" --tag "$image:dev"
  # A tag that follows the content restarts the pods only if the image has changed.
  tag=dev-$(docker image inspect --format '{{.Id}}' "$image:dev" | cut -c 8-19)
  docker tag "$image:dev" "$image:$tag"
  if [[ -n $registry ]]; then docker push "$image:$tag"; else kind load docker-image --name "${context#kind-}" "$image:$tag"; fi
  flags+=(--set "$2.repository=$image,$2.tag=$tag,$2.digest=")
}

# Whether this machine can run the nodes' binaries, and so the kubectl plugin from the same build.
runs_node_binaries() {
  case $(uname -sm)/$architecture in
  "Linux x86_64/amd64" | "Linux aarch64/arm64") return 0 ;;
  *) return 1 ;;
  esac
}

export_plugin() {
  step "Exporting the kubectl plugin"
  (cd "$root" && build --target kubectl-outrigger --output target/deploy)
  plugin="export PATH=$(printf %q "$root/target/deploy"):\$PATH"
}

case ${QUICK:-0} in
0) ;;
1) quick=1 ;;
*) die "invalid QUICK \"$QUICK\": expected 1 for unoptimized images, or 0" ;;
esac
need kubectl
need helm
[[ -n $context ]] || die "name a kube context, as in \`make deploy CONTEXT=kind-kind\`; \`kubectl config get-contexts\` lists them"
helm_version=$(helm version --short)
case $helm_version in
v3.[0-9].* | v3.1[0-5].*) die "Helm $helm_version is too old: install 3.16 or later" ;;
esac
architecture=$(kubectl get nodes --output 'jsonpath={.items[0].status.nodeInfo.architecture}')
flags=(--kube-context "$context" --namespace outrigger-system --create-namespace --reset-then-reuse-values --wait --hide-notes)
if [[ ${BUILD:-1} != 0 ]]; then
  need docker
  docker buildx version >/dev/null 2>&1 || die "Docker has no buildx plugin: install it (the package docker-buildx-plugin or docker-buildx)"
  if [[ -z $registry ]]; then
    [[ $context == kind-* ]] || die "$context is not a kind cluster: set REGISTRY to a registry that its nodes can pull from"
    need kind
  fi
  programs="outrigger outrigger-operator"
  if runs_node_binaries; then programs+=" kubectl-outrigger"; fi
  echo "Compiling $programs. The first build takes many minutes; later ones reuse the compiled dependencies."
  [[ -z $quick ]] || echo "QUICK=1: these images are not optimized. Deploy again without it before you measure them or rely on them."
  publish outrigger sidecar.image
  publish outrigger-operator image
  if runs_node_binaries; then export_plugin; fi
fi

step "Installing the operator"
helm upgrade --install outrigger "${CHART:-$root/charts/outrigger}" "${flags[@]}"
step "Starting the RaftCluster $namespace/orders"
kubectl create namespace "$namespace" --dry-run=client --output yaml | kubectl apply --filename -
kubectl apply --namespace "$namespace" --filename - <"$root/examples/orders.yaml"
if ! kubectl wait --namespace "$namespace" '--for=jsonpath={.status.phase}=Healthy' raftcluster/orders --timeout=5m; then
  kubectl describe --namespace "$namespace" raftcluster/orders >&2
  exit 1
fi
kubectl get --namespace "$namespace" raftcluster/orders
echo "Try: kubectl --context $context -n $namespace exec orders-0 -c outrigger-sidecar -- /outrigger put hello world"
echo "For \`kubectl outrigger\`: $plugin"
