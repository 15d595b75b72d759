#!/usr/bin/env bash
# The scenarios of tests/e2e on a real Kubernetes: tests/e2e.sh [--context NAME] [SCENARIO...]; --list names them.
#
# It brings up the cluster of tests/cluster and takes it down at the end; KEEP=1 leaves it up. --context uses that context of the caller's
# kubeconfig instead (docs/internals/test-cluster.md). PROFILE=dev tests the unoptimized test build instead of the shipped one.
set -euo pipefail
cd "$(dirname "$0")/.."
die() {
  echo "e2e: $*" >&2
  exit 2
}

context=
rest=()
while (($#)); do
  case $1 in
  --context=*) set -- --context "${1#*=}" "${@:2}" ;;
  --context)
    [[ ${2:-} == [^-]* ]] || die "--context needs a name; \`kubectl config get-contexts\` lists them"
    context=$2
    shift 2
    ;;
  *)
    rest+=("$1")
    shift
    ;;
  esac
done
set -- "${rest[@]}"

if [[ -n $context ]]; then
  [[ -z ${OUTRIGGER_TEST_ISOLATED:-} ]] ||
    die "--context $context is refused in CI stages and in an exported E2E_FLAGS: run make e2e E2E_FLAGS=\"--context $context\""
  # A kubeconfig with only this context also binds the plugin, and the commands that scenarios take from the docs.
  kubeconfig=$(mktemp)
  trap 'rm -f "$kubeconfig"' EXIT
  kubectl config view --context "$context" --minify --flatten >"$kubeconfig" ||
    die "cannot read the context $context; \`kubectl config get-contexts\` lists them"
fi
source tests/isolate.sh
cache=${OUTRIGGER_CACHE:-$PWD/.cache}
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
began=$SECONDS
step() { printf '%4d s  %s\n' $((SECONDS - began)) "$*"; }

if [[ " $* " == *" --list "* ]]; then
  "$(PROFILE=dev bash tests/build.sh --quiet --bin=outrigger-e2e)/outrigger-e2e" "$@"
  exit
fi
step "building the binaries"
bin=$(PROFILE=${PROFILE:-release} bash tests/build.sh --quiet --bin={outrigger,outrigger-operator,kubectl-outrigger,outrigger-e2e})
arguments=(--plugin "$bin/kubectl-outrigger")
# Only .ci/full sets this variable.
if [[ -n ${OUTRIGGER_TEST_RECORD_STATE:-} ]]; then arguments+=(--record); fi
chosen=$(target/debug/outrigger-e2e --list "$@")
# runs PATTERN...: whether a chosen scenario has one of these names.
runs() { grep -qE "^($(tr ' ' '|' <<<"$*")) " <<<"$chosen"; }
if [[ -z $context ]]; then bash tests/deps.sh cluster; else bash tests/deps.sh images; fi
if runs monitoring; then bash tests/deps.sh prometheus; fi
step "building the images"
TAG=$version OUT=target/images bash tests/images.sh "$bin"
released=()
if runs from-release || runs singleton-upgrade; then
  for commit in ${RELEASES:-1869c9be}; do
    release=$(bash tests/releases/build.sh "$commit")
    TAG=released-$commit OUT=target/images/released-$commit bash tests/images.sh "$release/bin"
    released+=("target/images/released-$commit"/*.tar)
    arguments+=(--released "$commit=$release/src/charts/outrigger")
  done
fi
examples=()
if runs election; then examples+=(leader-election); fi
if runs application; then examples+=(shardmap); fi
for name in "${examples[@]}"; do
  example=examples/$name
  (cd "$example" && CGO_ENABLED=0 GOFLAGS=-mod=readonly go build -trimpath -ldflags '-s -w')
  buildah --storage-driver vfs bud --isolation chroot --quiet -t "$name:1" "$example" >/dev/null
  rm -f "target/images/$name.tar"
  buildah --storage-driver vfs push --quiet "$name:1" "oci-archive:$PWD/target/images/$name.tar:docker.io/library/$name:1" >/dev/null
done

run=()
if [[ -n $context ]]; then
  export KUBECONFIG=$kubeconfig
else
  bash tests/cluster/build.sh
  if runs velero; then
    velero=$(bash tests/cluster/build.sh where velero)
    arguments+=(--velero "$velero")
  fi
  finish() { [[ ${KEEP:-} == 1 ]] || bash tests/cluster/clusterctl.sh down; }
  trap finish EXIT
  step "bringing the cluster up"
  bash tests/cluster/clusterctl.sh up
  PATH=$cache/cluster/bin:$PATH
  step "loading the images"
  bash tests/e2e/image.sh "$cache/etcd-3.7.3/etcdctl" "$cache/etcdctl-image/etcdctl.tar"
  rm -f target/images/outrigger-roll.tar
  if runs crashes in-place learners-volumes postgres roll singleton soak; then
    # The same sidecar under another name, for a roll.
    buildah --storage-driver vfs push --quiet "outrigger:$version" "oci-archive:$PWD/target/images/outrigger-roll.tar:docker.io/library/outrigger:roll" >/dev/null
  fi
  tests/cluster/load-image target/images/*.tar "${released[@]}" "$cache/etcdctl-image/etcdctl.tar" >/dev/null
  # The scenarios that call store::start.
  if runs backup chart credentials histories network point-in-time recover-status-lost restore rollback secure singleton-files soak velero versions; then
    s3=$(bash tests/cluster/build.sh where s3)
    bash tests/e2e/image.sh "$s3/versitygw" "$cache/s3-image/versitygw.tar"
    tests/cluster/load-image "$cache/s3-image/versitygw.tar" >/dev/null
  fi
  if runs versions; then
    scheduler=$(bash tests/e2e/scheduler-image.sh)
    tests/cluster/load-image "$scheduler" >/dev/null
  fi
  if runs chart; then
    bash tests/e2e/image.sh "$cache/etcd-3.7.3/etcd" "$cache/etcd-image/etcd.tar"
    tests/cluster/load-image "$cache/etcd-image/etcd.tar" >/dev/null
  fi
  if runs 'singleton[a-z-]*' || runs monitoring; then
    # The wrapper runs in this image, and only the shipped build is static.
    cp "$(command -v busybox)" target/httpd
    LIBRARIES_OF=$bin/outrigger bash tests/e2e/image.sh target/httpd "$cache/httpd-image/httpd.tar"
    tests/cluster/load-image "$cache/httpd-image/httpd.tar" >/dev/null
  fi
  if runs singleton-files; then
    bash tests/deps.sh sqlite
    pocketbase=$(bash tests/cluster/build.sh where pocketbase)
    LIBRARIES_OF=$bin/outrigger bash tests/e2e/image.sh "$pocketbase/pocketbase" "$cache/pocketbase-image/pocketbase.tar"
    tests/cluster/load-image "$cache/pocketbase-image/pocketbase.tar" >/dev/null
  fi
  if runs singleton-databases; then
    bash tests/deps.sh sqlite
    databases=$(bash tests/e2e/databases-image.sh "$bin/outrigger")
    tests/cluster/load-image "$databases" >/dev/null
  fi
  if runs 'singleton-adopt[a-z-]*'; then
    django=$(bash tests/e2e/django-image.sh "$bin/outrigger")
    tests/cluster/load-image "$django" >/dev/null
  fi
  if runs singleton-rabbitmq; then
    rabbitmq=$(bash tests/e2e/rabbitmq-image.sh "$bin/outrigger")
    tests/cluster/load-image "$rabbitmq" >/dev/null
  fi
  if runs singleton-programs; then
    programs=$(bash tests/e2e/programs-image.sh "$bin/outrigger")
    tests/cluster/load-image "$programs" >/dev/null
  fi
  if runs singleton-bench; then
    CGO_ENABLED=0 go build -C tests/cluster/modules/provisioner -trimpath '-gcflags=all=-N -l -dwarf=false' -gcflags=std= -o "$PWD/target/elector" ./elector
    bash tests/e2e/image.sh target/elector "$cache/elector-image/elector.tar"
    tests/cluster/load-image "$cache/elector-image/elector.tar" >/dev/null
  fi
  if runs nats; then
    nats=$(bash tests/e2e/nats-image.sh)
    tests/cluster/load-image "$nats" >/dev/null
  fi
  if runs 'postgres[a-z-]*' || runs soak; then
    patroni=$(bash tests/e2e/postgres-image.sh)
    tests/cluster/load-image "$patroni" >/dev/null
  fi
  # The operator of the test build has fail points.
  arguments+=(--audit-log "$cache/cluster/logs/audit.log" --operator "$PWD/target/debug/outrigger-operator")
  run=("$cache/cluster/bin/enter")
fi

step "installing the chart"
kubectl create namespace outrigger-system --dry-run=client -o yaml | kubectl apply -f - >/dev/null
kubectl label --overwrite namespace outrigger-system pod-security.kubernetes.io/enforce=restricted >/dev/null
if ! helm upgrade --install outrigger charts/outrigger --namespace outrigger-system --wait --timeout 120s \
  --set image.repository=docker.io/library/outrigger-operator --set image.pullPolicy=IfNotPresent \
  --set sidecar.image.repository=docker.io/library/outrigger >/dev/null; then
  kubectl get nodes,pods -A -o wide || true
  kubectl get events -n outrigger-system || true
  kubectl logs -n outrigger-system -l app.kubernetes.io/name=outrigger-operator --tail=20 --prefix || true
  exit 1
fi
step "running the scenarios"
"${run[@]}" "$PWD/target/debug/outrigger-e2e" "${arguments[@]}" "$@"
step "done"
