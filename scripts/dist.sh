#!/usr/bin/env bash
# Builds the files of a release for this machine's architecture: scripts/dist.sh [--docker] [archive|images|chart|clients|index]...
#
# Without arguments it builds all parts. `index` covers this version's files in OUT, including those of another architecture.
# --docker builds the images with Docker instead of Buildah.
# docs/internals/releasing.md lists the files and the variables OUT, BIN, REGISTRY, DOWNLOAD_URL and GZIP_LEVEL.
set -euo pipefail
cd "$(dirname "$0")/.."
builder=()
if [[ ${1:-} == --docker ]]; then
  builder=(--docker)
  shift
else
  source tests/isolate.sh
fi
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
out=$(realpath -m "${OUT:-target/dist}")
bin=${BIN:-target/release}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

die() {
  echo "dist: $*" >&2
  exit 2
}

case $(uname -sm) in
"Linux x86_64") platform=linux-amd64 ;;
"Linux aarch64") platform=linux-arm64 ;;
*) die "cannot build a release on $(uname -sm): use Linux on amd64 or arm64" ;;
esac

# pack NAME: archives $work/NAME. The same files give the same bytes.
pack() {
  tar --create --directory "$work" --sort=name --owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX \
    --mtime="@$(git log -1 --format=%ct)" "$1" | gzip --no-name "-${GZIP_LEVEL:-9}" >"$out/$1.tar.gz"
}

# copy_tracked FROM TO [PATHSPEC...]: leaves out build output and other files that git does not know.
copy_tracked() {
  mkdir -p "$2"
  (cd "$1" && git ls-files -z -- "${@:3}" | xargs -0 cp --parents --target-directory "$2")
}

archive() {
  local name=outrigger-$version-$platform program
  copy_tracked . "$work/$name" LICENSE README.md CHANGELOG.md SECURITY.md docs ':(glob)examples/*.yaml'
  mkdir "$work/$name/bin"
  for program in outrigger outrigger-local outrigger-operator kubectl-outrigger; do
    objcopy --strip-all "$bin/$program" "$work/$name/bin/$program"
  done
  pack "$name"
}

images() {
  local name
  TAG=$version OUT=$work/images bash tests/images.sh "${builder[@]}" "$bin" >/dev/null
  for name in outrigger outrigger-operator; do
    mv "$work/images/$name.tar" "$out/$name-image-$version-$platform.tar"
  done
}

chart() {
  local helm
  helm=$(command -v helm) || helm=$(bash tests/cluster/build.sh where helm)/helm
  copy_tracked charts/outrigger "$work/chart"
  if [[ -n ${REGISTRY:-} ]]; then
    sed -i -E "s,^( +repository: )(outrigger|outrigger-operator)$,\1${REGISTRY%/}/\2," "$work/chart/values.yaml"
  fi
  bash tests/isolate.sh "$helm" package "$work/chart" --version "$version" --app-version "$version" --destination "$out" >/dev/null
  {
    printf 'apiVersion: v1\nkind: Namespace\nmetadata:\n  name: outrigger-system\n'
    bash tests/isolate.sh "$helm" template outrigger "$out/outrigger-$version.tgz" --namespace outrigger-system --kube-version 1.30.0 |
      grep -vE '^ +(helm.sh/chart|app.kubernetes.io/managed-by): '
  } >"$out/install.yaml"
}

clients() {
  local python
  python=$(bash tests/clients/build.sh conformance)
  copy_tracked sidecar/clients/python "$work/python"
  "$python" -m build --outdir "$out" "$work/python" >"$work/log" 2>&1 || die "$(cat "$work/log")"
  copy_tracked sidecar/clients/go "$work/outrigger-client-go-$version"
  pack "outrigger-client-go-$version"
  # `make test-packages` builds the example against this package.
  cargo package --quiet --locked --allow-dirty --no-verify --manifest-path sidecar/clients/rust/Cargo.toml --target-dir "$work/rust"
  cp "$work/rust/package/outrigger-client-$version.crate" "$out"
}

krew_manifest() {
  local file name
  cat <<EOF
apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: outrigger
spec:
  version: v$version
  shortDescription: Inspect, back up and recover RaftClusters
  description: |
    Shows the status of an Outrigger RaftCluster, transfers its leadership,
    starts backups, and recovers from a lost quorum.
  platforms:
EOF
  for file in "outrigger-$version"-linux-*.tar.gz; do
    [[ -f $file ]] || die "there is no archive in $out: build the part \"archive\" first"
    name=${file%.tar.gz}
    cat <<EOF
    - selector:
        matchLabels: {os: linux, arch: ${name##*-}}
      uri: ${DOWNLOAD_URL:+${DOWNLOAD_URL%/}/}$file
      sha256: "$(sha256sum "$file" | cut -d ' ' -f 1)"
      files:
        - {from: $name/bin/kubectl-outrigger, to: .}
        - {from: $name/LICENSE, to: .}
      bin: kubectl-outrigger
EOF
  done
}

index() (
  cd "$out"
  # krew requires the manifest to have the plugin's name.
  krew_manifest >outrigger.yaml
  shopt -s nullglob
  sha256sum -- install.yam[l] outrigger.yaml outrigger[-_]*"$version"* >SHA256SUMS
)

mkdir -p "$out"
if (($# == 0)); then
  set -- archive images chart clients index
fi
for part; do
  [[ $part =~ ^(archive|images|chart|clients|index)$ ]] || die "invalid part \"$part\": expected archive, images, chart, clients or index"
done
if [[ -z ${BIN:-} && " $* " =~ \ (archive|images)\  ]]; then
  bash tests/deps.sh
  bash tests/release.sh
fi
for part; do
  echo "dist: $part"
  case $part in
  archive) archive ;;
  images) images ;;
  chart) chart ;;
  clients) clients ;;
  index) index ;;
  esac
done
du --human-readable "$out"/*
