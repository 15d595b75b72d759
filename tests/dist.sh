#!/usr/bin/env bash
# Installs Outrigger outside the checkout, as a user would: tests/dist.sh [archive|contents|names|cargo-install|kubernetes]...
#
# `archive`, `contents` and `kubernetes` use the files of `make dist` in OUT. `kubernetes` starts the test cluster, and stops it unless KEEP=1.
# `names` checks name resolution in the archive's static binaries, or in those in BIN.
# `cargo-install` installs the last commit. It shares the dependencies in CARGO_TARGET_DIR with the release build, or with the test
# build if PROFILE=dev.
# shellcheck disable=SC2030,SC2031 # Each part has its own PATH.
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
cd "$root"
source tests/isolate.sh
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
dist=$(realpath -m "${OUT:-target/dist}")
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
cache=${OUTRIGGER_CACHE:-$root/.cache}
bin=${BIN:+$(realpath -m "$BIN")}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

fail() {
  echo "FAILED: $*" >&2
  exit 1
}

# eventually COMMAND...: retries for a minute.
eventually() {
  local deadline=$((SECONDS + 60))
  until "$@" >"$work/attempt" 2>&1; do
    ((SECONDS < deadline)) || fail "$*: $(cat "$work/attempt")"
    sleep 0.2
  done
}

is_healthy() { outrigger-local status orders | grep -E '^orders +3 +3/3 .* Healthy '; }

# three_members BIN MANIFEST: writes to a local cluster, and reads from each member.
three_members() (
  cd "$(mktemp -d -p "$work")"
  PATH=$1:/usr/bin:/bin
  outrigger-local up -f "$2" >up.log 2>&1 &
  runner=$!
  trap 'status=$?; kill "$runner" || true; wait "$runner" || true; ((status == 0)) || tail -n 30 up.log >&2' EXIT
  eventually is_healthy
  eval "$(outrigger-local env orders)"
  eventually outrigger put hello world
  IFS=, read -ra members <<<"$ETCDCTL_ENDPOINTS"
  ((${#members[@]} == 3)) || fail "the members are $ETCDCTL_ENDPOINTS"
  for member in "${members[@]}"; do
    [[ $(outrigger get hello --print-value-only --endpoint "$member") == world ]] || fail "$member does not have the key"
  done
  is_healthy
)

unpack() {
  (cd "$dist" && sha256sum --check --quiet --strict SHA256SUMS)
  case $(uname -m) in
  aarch64) platform=linux-arm64 ;;
  *) platform=linux-amd64 ;;
  esac
  unpacked=$work/outrigger-$version-$platform
  tar --extract --file "$dist/${unpacked##*/}.tar.gz"
}

archive() {
  local program
  unpack
  for program in outrigger outrigger-local outrigger-operator kubectl-outrigger; do
    [[ $("$unpacked/bin/$program" --version) == *" $version ("?*")" ]] || fail "$program does not print version $version and a commit"
    if [[ ${PROFILE:-release} == release && $(readelf --dynamic "$unpacked/bin/$program") == *NEEDED* ]]; then
      fail "$program is linked dynamically"
    fi
  done
  three_members "$unpacked/bin" "$unpacked/examples/orders.yaml"
}

contents() {
  local python
  (cd "$dist" && sha256sum --check --quiet --strict SHA256SUMS)
  python=$(bash "$root/tests/clients/build.sh" sbom)
  "$python" "$root/tests/dist/check_contents.py" "$dist" "$version"
}

names() {
  local programs=$bin
  if [[ ${PROFILE:-release} != release ]]; then
    echo "skipped: only the release binaries are static"
    return
  fi
  if [[ -z $programs ]]; then
    unpack
    programs=$unpacked/bin
  fi
  bash "$root/tests/dist/names.sh" "$programs"
}

cargo_install() {
  local host built scratch=$target/cargo-install
  host=$(rustc -vV | sed -n 's/^host: //p')
  # Cargo would reuse the workspace's crates from an earlier commit's install, so the scratch directory keeps only the dependencies.
  rm -rf "$scratch"
  mkdir -p "$scratch"
  # These are copies, not links: the install ignores .cargo/config.toml, so it builds SQLite again and would overwrite the checkout's.
  local shared=(release "$host")
  if [[ ${PROFILE:-release} == dev ]]; then shared=(debug); fi
  for built in "${shared[@]}"; do
    if [[ -d $target/$built ]]; then cp -a --reflink=auto "$target/$built" "$scratch"; fi
  done
  find "$scratch" -name '*outrigger*' -prune -exec rm -rf {} +
  local install=(cargo install --locked --git "file://$root" --rev "$(git -C "$root" rev-parse HEAD)" --root "$work/cargo")
  install+=(--target-dir "$scratch" outrigger-sidecar outrigger-local)
  touch "$work/began"
  if [[ ${PROFILE:-release} == dev ]]; then
    "${install[@]}" --debug
  else
    RUSTFLAGS="-C target-feature=+crt-static" "${install[@]}" --target "$host"
  fi
  [[ -n $(find "$scratch" -name 'liboutrigger_sidecar-*.rlib' -newer "$work/began") ]] || fail "cargo install did not compile the sidecar"
  rm -rf "$scratch"
  cp "$root/examples/orders.yaml" "$work"
  three_members "$work/cargo/bin" "$work/orders.yaml"
}

kubernetes() (
  unpack
  bash "$root/tests/deps.sh" cluster
  bash "$root/tests/cluster/build.sh"
  trap '[[ ${KEEP:-} == 1 ]] || bash "$root/tests/cluster/clusterctl.sh" down' EXIT
  bash "$root/tests/cluster/clusterctl.sh" up
  # One archive of each kind: containerd has to select the sidecar's architecture.
  "$root/tests/cluster/load-image" "$dist/outrigger-image-$version.tar" "$dist/outrigger-operator-image-$version-$platform.tar"
  PATH=$cache/cluster/bin:$unpacked/bin:$PATH

  echo "--- the packaged chart"
  BUILD=0 CHART=$dist/outrigger-$version.tgz bash "$root/scripts/deploy.sh" outrigger-test
  kubectl exec -n outrigger-demo orders-0 -c outrigger-sidecar -- /outrigger put hello world
  eventually plugin_reports_healthy outrigger-demo
  kubectl-outrigger completion >"$unpacked/bin/kubectl_complete-outrigger"
  chmod +x "$unpacked/bin/kubectl_complete-outrigger"
  [[ $(kubectl __complete outrigger quo) == quorum* ]] || fail "kubectl does not complete the plugin's commands"

  is_closed_by_default outrigger-chart

  echo "--- install.yaml"
  helm uninstall outrigger -n outrigger-system --wait
  # The chart has left its CRDs.
  install_operator <"$dist/install.yaml"
  is_closed_by_default outrigger-plain
)

# Applies the manifest on standard input, and waits until the previous operator's pods are gone.
install_operator() {
  kubectl apply --server-side --force-conflicts -f -
  kubectl rollout status -n outrigger-system deployment --timeout=3m
  eventually no_operator_terminates
}

no_operator_terminates() { [[ -z $(kubectl get -n outrigger-system pods -o 'jsonpath={.items[*].metadata.deletionTimestamp}') ]]; }

# is_closed_by_default NAMESPACE: without spec.access, a cluster needs an application, and then listens on loopback only.
is_closed_by_default() {
  kubectl create namespace "$1"
  sed '/^  access:/d' "$unpacked/examples/orders.yaml" | kubectl apply -n "$1" -f -
  kubectl wait -n "$1" --for=condition=SpecInvalid raftcluster/orders --timeout=2m
  local image address
  image=$(kubectl get -n outrigger-demo pod/orders-0 -o 'jsonpath={.spec.containers[0].image}')
  kubectl patch -n "$1" raftcluster/orders --type merge \
    -p '{"spec":{"template":{"spec":{"containers":[{"name":"app","image":"'"$image"'","args":["watch","key"]}]}}}}'
  kubectl wait -n "$1" '--for=jsonpath={.status.phase}=Healthy' raftcluster/orders --timeout=5m
  address=$(kubectl get -n "$1" pod/orders-0 -o 'jsonpath={.status.podIP}')
  kubectl exec -n "$1" orders-0 -c app -- /outrigger put key value
  # No NetworkPolicy applies to a pod's connection to itself.
  if kubectl exec -n "$1" orders-0 -c app -- /outrigger get key --endpoint "$address:2379"; then fail "$1/orders listens on $address"; fi
}

plugin_reports_healthy() { kubectl outrigger status orders -n "$1" | grep -x "RaftCluster $1/orders: Healthy"; }

(($#)) || set -- archive contents names cargo-install kubernetes
for part; do
  echo "=== $part"
  case $part in
  archive) archive ;;
  contents) contents ;;
  names) names ;;
  cargo-install) cargo_install ;;
  kubernetes) kubernetes ;;
  *) fail "invalid part \"$part\": expected archive, contents, names, cargo-install or kubernetes" ;;
  esac
done
echo "passed: $*"
