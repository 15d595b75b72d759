#!/usr/bin/env bash
# Builds the files of a release: scripts/dist.sh [--docker] [archive|images|multiarch|macos|chart|clients|sbom|index]...
#
# Without arguments it builds all parts but `macos`. `multiarch`, `sbom` and `index` cover this version's files in OUT, including those
# from another machine. --docker builds the images with Docker instead of Buildah, for this machine's architecture only.
# docs/internals/releasing.md lists the files and the variables.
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
# The directory of the binaries of each architecture.
declare -A binaries
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

die() {
  echo "dist: $*" >&2
  exit 2
}

case $(uname -sm) in
"Linux x86_64") host=amd64 ;;
"Linux aarch64") host=arm64 ;;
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

# tests/arm64/build.sh installs a missing C compiler if it runs as root.
can_cross_build() { command -v micromamba && { command -v aarch64-linux-gnu-gcc || [[ $(id -u) == 0 ]]; }; } >/dev/null

# build ARCH
build() {
  if [[ $1 != "$host" ]]; then
    binaries[$1]=${ARM64_BIN:-$(bash tests/arm64/build.sh)}
  elif [[ -n ${BIN:-} ]]; then
    binaries[$1]=$BIN
  else
    bash tests/deps.sh
    bash tests/release.sh
    binaries[$1]=${CARGO_TARGET_DIR:-target}/release
  fi
}

# archive ARCH
archive() {
  local name=outrigger-$version-linux-$1 objcopy=objcopy program
  [[ $1 == "$host" ]] || objcopy=aarch64-linux-gnu-objcopy
  copy_tracked . "$work/$name" LICENSE README.md CHANGELOG.md SECURITY.md docs ':(glob)examples/*.yaml'
  copy_tracked operator/plugin "$work/$name" helm
  mkdir "$work/$name/bin"
  for program in outrigger outrigger-local outrigger-operator kubectl-outrigger; do
    "$objcopy" --strip-all "${binaries[$1]}/$program" "$work/$name/bin/$program"
  done
  pack "$name"
}

# images ARCH
images() {
  local name flags=("${builder[@]}")
  [[ $1 == "$host" ]] || flags=(--arm64)
  TAG=$version OUT=$work/images bash tests/images.sh "${flags[@]}" "${binaries[$1]}" >/dev/null
  for name in outrigger outrigger-operator; do
    mv "$work/images/$name.tar" "$out/$name-image-$version-linux-$1.tar"
  done
}

multiarch() {
  local name file buildah=(buildah --root "$work/store" --runroot "$work/run" --storage-driver vfs)
  for name in outrigger outrigger-operator; do
    "${buildah[@]}" manifest create "$name" >/dev/null
    for file in "$out/$name-image-$version"-linux-*.tar; do
      [[ -f $file ]] || die "there is no image of $name in $out: build the part \"images\" first"
      "${buildah[@]}" manifest add "$name" "oci-archive:$file" >/dev/null
    done
    "${buildah[@]}" manifest push --quiet --all --format oci "$name" "oci-archive:$work/index.tar:docker.io/library/$name:$version"
    mv "$work/index.tar" "$out/$name-image-$version.tar"
  done
}

# Linking needs Apple's SDK, so this only packs what a Mac has built.
macos() {
  local arch name plugin
  local -A targets=([amd64]=x86_64-apple-darwin [arm64]=aarch64-apple-darwin)
  for arch in amd64 arm64; do
    name=kubectl-outrigger-$version-darwin-$arch
    plugin=${CARGO_TARGET_DIR:-target}/${targets[$arch]}/release/kubectl-outrigger
    [[ -f $plugin ]] || die "$plugin is missing: build it on a Mac, as the job \"macos\" in .github/workflows/release.yml does"
    install -D "$plugin" "$work/$name/bin/kubectl-outrigger"
    cp LICENSE "$work/$name"
    pack "$name"
  done
}

chart() {
  local helm chart
  helm=$(command -v helm) || helm=$(bash tests/cluster/build.sh where helm)/helm
  copy_tracked charts "$work/charts"
  for chart in "$work"/charts/*/; do
    if [[ -n ${REGISTRY:-} ]]; then
      sed -i -E "s,^( +repository: )(outrigger|outrigger-operator)$,\1${REGISTRY%/}/\2," "$chart/values.yaml"
    fi
    bash tests/isolate.sh "$helm" package "$chart" --version "$version" --app-version "$version" --destination "$out" >/dev/null
  done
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

sbom() (
  shopt -s nullglob
  artifacts=("$out"/install.yam[l] "$out"/{,kubectl-}outrigger[-_]*"$version"*.{tar,tar.gz,tgz,whl,crate})
  ((${#artifacts[@]})) || die "there is no file of version $version in $out: build the other parts before \"sbom\""
  python3 -c 'import tomllib' 2>/dev/null || die "the part \"sbom\" needs Python 3.11 or later: install it, or name the other parts in PARTS"
  python=$(bash tests/clients/build.sh sbom)
  "$python" -B scripts/dist/sbom.py "$version" "$(git log -1 --format=%ct)" "${artifacts[@]}"
)

# krew_manifest ARCHIVE...
krew_manifest() {
  local file name platform
  (($#)) || die "there is no archive in $out: build the part \"archive\" first"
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
  for file; do
    name=${file%.tar.gz}
    platform=${name#*-"$version"-}
    cat <<EOF
    - selector:
        matchLabels: {os: ${platform%-*}, arch: ${platform#*-}}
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
  shopt -s nullglob
  # krew requires the manifest to have the plugin's name.
  krew_manifest "outrigger-$version"-linux-*.tar.gz "kubectl-outrigger-$version"-darwin-*.tar.gz >outrigger.yaml
  sha256sum -- install.yaml* outrigger.yaml {,kubectl-}outrigger[-_]*"$version"* >SHA256SUMS
)

mkdir -p "$out"
default_arches=$host
if (($# == 0 && ${#builder[@]})); then
  set -- archive images chart clients sbom index
elif (($# == 0)); then
  set -- archive images multiarch chart clients sbom index
  if [[ $host == amd64 && -z ${ARCHES:-} ]]; then
    if [[ -n ${ARM64_BIN:-} ]] || { [[ -z ${BIN:-} ]] && can_cross_build; }; then
      default_arches="amd64 arm64"
    else
      echo "dist: building for amd64 only; ARCHES=\"amd64 arm64\" adds arm64, and needs micromamba and gcc-aarch64-linux-gnu"
    fi
  fi
fi
read -ra arches <<<"${ARCHES:-$default_arches}"
arches=("${arches[@]/#native/$host}")
for arch in "${arches[@]}"; do
  [[ $arch == "$host" || $arch == arm64 ]] || die "cannot build for \"$arch\" on $host: ARCHES takes native, arm64 and, on amd64, amd64"
  [[ $arch == "$host" || ${#builder[@]} == 0 ]] || die "DOCKER=1 cannot build for $arch on $host: use Buildah, or unset ARCHES"
done
parts='archive|images|multiarch|macos|chart|clients|sbom|index'
for part; do
  [[ $part =~ ^($parts)$ ]] || die "invalid part \"$part\": expected one of ${parts//|/, }"
done
if [[ " $* " =~ \ (archive|images)\  ]]; then
  for arch in "${arches[@]}"; do build "$arch"; done
fi
for part; do
  echo "dist: $part"
  case $part in
  archive) for arch in "${arches[@]}"; do archive "$arch"; done ;;
  images) for arch in "${arches[@]}"; do images "$arch"; done ;;
  multiarch) multiarch ;;
  macos) macos ;;
  chart) chart ;;
  clients) clients ;;
  sbom) sbom ;;
  index) index ;;
  esac
done
du --human-readable "$out"/*
