#!/usr/bin/env bash
# Builds the cluster's components from pinned Go modules into ignored folders, .cache/NAME-VERSION, and the image of the
# sandbox container. A second run builds nothing. OUTRIGGER_CACHE names another place than .cache at the repository's root.
#
# Kubernetes and Helm are conda-forge's builds where micromamba is installed. FROM_SOURCE=1 builds the newer, pinned versions instead.
#
# A folder is built anew when a file of its module here changed: its stamp is their checksum. Every binary is built
# under another name and moved when it is whole, so that an interrupted build leaves nothing half done.
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=$(cd "$here/../.." && pwd)
source "$root/tests/isolate.sh"
cache=${OUTRIGGER_CACHE:-$root/.cache}
mkdir -p "$cache"
cache=$(cd "$cache" && pwd)
export OUTRIGGER_CACHE=$cache
# Memory is there: the compiler need not collect its garbage as often as it does on its own.
export CGO_ENABLED=0 GOFLAGS="-mod=readonly -buildvcs=false" GOGC=400
# The standard library keeps the default flags, so that it is compiled once for these programs and etcd.
fast_gcflags=("-gcflags=all=-l -dwarf=false" -gcflags=std=)
unoptimized_gcflags=("-gcflags=all=-N -l -dwarf=false" -gcflags=std=)

die() { echo "tests/cluster: $*" >&2; exit 1; }
command -v go >/dev/null || die "Go is not on the PATH; it builds the real Kubernetes components that the tests run against"

is_prebuilt() { [[ ${FROM_SOURCE:-} != 1 ]] && command -v micromamba >/dev/null; }

prebuilt() { # PART PACKAGE...: links the part's folder to the programs of conda-forge's packages
    local part=$1 version bin
    shift
    version=$(version_of "$part")
    bin=$(bash "$root/tests/conda.sh" "${@/%/=$version}")
    ln -sfn "$bin" "$cache/$part-$version"
}

# The version that a module of ours pins for one module: read from its go.mod, so that it is written down once.
pinned() { # FOLDER MODULE
    local version
    version=$(awk -v module="$2" '$1 == "require" { $1 = ""; $0 = $0 } $1 == module && $2 ~ /^v[0-9]/ { print substr($2, 2); exit }' "$here/$1/go.mod")
    [[ -n $version ]] || die "$1/go.mod does not pin $2"
    echo "$version"
}

checksum() { # FOLDER FLAGS: of every file in the folder, their names, the flags and the compiler
    (cd "$here/$1" && find . -type f -print0 | sort -z | xargs -0 sha256sum; echo "$2"; go version) | sha256sum | cut -d' ' -f1
}

# Builds packages of one module into one folder, unless its stamp says that they are there.
build() { # FOLDER OUT LDFLAGS PACKAGE=NAME...
    local folder=$1 out=$cache/$2 flags="-s -w $3" started stamp name
    # Without inlining and debug info the build is much faster.
    local gcflags=("${fast_gcflags[@]}")
    case ${folder#modules/} in
        # Kubernetes keeps inlining, because `make scale` measures it.
        kubernetes) gcflags=(-gcflags=all=-dwarf=false) ;;
        # These use little CPU in the tests, so they are not optimized.
        coredns | kine | netpol | provisioner | s3 | velero) gcflags=("${unoptimized_gcflags[@]}") ;;
    esac
    shift 3
    mkdir -p "$out"
    # Two test runs may start at once; the second waits and then finds the work done.
    exec 9>"$out/.lock"
    flock 9
    stamp=$(checksum "$folder" "$flags $*")
    if [[ $(cat "$out/.stamp" 2>/dev/null) == "$stamp" ]]; then
        return
    fi
    started=$(date +%s)
    for pair in "$@"; do
        name=${pair#*=}
        echo "building $name ($(basename "$out"))"
        (cd "$here/$folder" && go build -trimpath "${gcflags[@]}" -ldflags "$flags" -o "$out/$name.partial" "${pair%%=*}")
        mv "$out/$name.partial" "$out/$name"
    done
    echo "$stamp" >"$out/.stamp"
    echo "built $(basename "$out") in $(($(date +%s) - started)) s"
}

version_of() { # PART: the folder's name says it
    case $1 in
        kubernetes) if is_prebuilt; then echo 1.34.3; else pinned modules/kubernetes k8s.io/kubernetes; fi ;;
        containerd) pinned modules/containerd github.com/containerd/containerd/v2 ;;
        coredns) pinned modules/coredns github.com/coredns/coredns ;;
        helm) if is_prebuilt; then echo 4.2.0; else pinned modules/helm helm.sh/helm/v4; fi ;;
        kwok) pinned modules/kwok sigs.k8s.io/kwok ;;
        s3) pinned modules/s3 github.com/versity/versitygw ;;
        provisioner) pinned modules/provisioner sigs.k8s.io/sig-storage-lib-external-provisioner/v13 ;;
        netpol) pinned modules/netpol github.com/cloudnativelabs/kube-router/v2 ;;
        velero) pinned modules/velero github.com/vmware-tanzu/velero ;;
        pocketbase) pinned modules/pocketbase github.com/pocketbase/pocketbase ;;
        kine) pinned modules/kine github.com/k3s-io/kine ;;
        litestream) pinned modules/litestream github.com/benbjohnson/litestream ;;
        etcd) pinned ../etcd/server go.etcd.io/etcd/server/v3 ;;
        pause) echo 1 ;;
    esac
}

kubernetes() {
    if is_prebuilt; then
        prebuilt kubernetes kubernetes-server kubernetes-node kubernetes-client
        return
    fi
    local version component base=k8s.io/component-base/version
    version=$(version_of kubernetes)
    IFS=. read -r major minor _ <<<"$version"
    # Without a version of their own the components report v0.0.0 and refuse each other.
    build modules/kubernetes "kubernetes-$version" \
        "-X $base.gitVersion=v$version -X $base.gitMajor=$major -X $base.gitMinor=$minor -X $base.gitTreeState=clean" \
        .=kubernetes
    for component in kube-apiserver kube-controller-manager kube-scheduler kube-proxy kubelet kubectl; do
        ln -sf kubernetes "$cache/kubernetes-$version/$component"
    done
}

containerd() {
    local version module=github.com/containerd/containerd/v2
    version=$(version_of containerd)
    build modules/containerd "containerd-$version" "-X $module/version.Version=v$version" \
        $module/cmd/containerd=containerd $module/cmd/containerd-shim-runc-v2=containerd-shim-runc-v2 $module/cmd/ctr=ctr
}

coredns() {
    build modules/coredns "coredns-$(version_of coredns)" "" .=coredns
}

helm() {
    if is_prebuilt; then
        prebuilt helm kubernetes-helm
        return
    fi
    local version
    version=$(version_of helm)
    build modules/helm "helm-$version" "-X helm.sh/helm/v4/internal/version.version=v$version" helm.sh/helm/v4/cmd/helm=helm
}

# Nodes that are not there, for `make scale`. What they do is read from files of its own module.
kwok() {
    local version
    version=$(version_of kwok)
    build modules/kwok "kwok-$version" "" sigs.k8s.io/kwok/cmd/kwok=kwok
    local stages file
    stages=$(cd "$here/modules/kwok" && go list -m -f '{{.Dir}}' sigs.k8s.io/kwok)/kustomize/stage
    for file in node/fast/node-initialize pod/fast/pod-ready pod/fast/pod-complete pod/fast/pod-delete; do
        cat "$stages/$file.yaml"
        echo ---
    done >"$cache/kwok-$version/stages.yaml"
}

# A store for backups, for tests/tests/processes/backup.rs and the scenarios.
s3() {
    build modules/s3 "s3-$(version_of s3)" "" .=versitygw
}

provisioner() {
    build modules/provisioner "provisioner-$(version_of provisioner)" "" .=provisioner
}

netpol() {
    build modules/netpol "netpol-$(version_of netpol)" "" .=netpol
}

# With the flags of `build`, so that client-go is not compiled a second time.
vet-netpol() {
    go vet -C "$here/modules/netpol" -trimpath "${unoptimized_gcflags[@]}" .
    go vet -C "$here/modules/provisioner" -trimpath "${unoptimized_gcflags[@]}" ./elector
}

# Velero and its S3 plugin, for the scenario `velero`.
velero() {
    local version module=github.com/vmware-tanzu/velero plugin=velero-plugin-for-aws
    version=$(version_of velero)
    build modules/velero "velero-$version" "-X $module/pkg/buildinfo.Version=v$version" \
        $module/cmd/velero=velero github.com/vmware-tanzu/$plugin/$plugin=$plugin
}

# Unmodified programs that keep their state in SQLite, for the tests of a singleton's files.
pocketbase() {
    build modules/pocketbase "pocketbase-$(version_of pocketbase)" "" github.com/pocketbase/pocketbase/examples/base=pocketbase
}

# Unlike PocketBase, it links SQLite's C library.
kine() {
    CGO_ENABLED=1 CGO_CFLAGS="-O0 -DSQLITE_ENABLE_DBSTAT_VTAB" build modules/kine "kine-$(version_of kine)" "" github.com/k3s-io/kine=kine
}

litestream() {
    build modules/litestream "litestream-$(version_of litestream)" "" github.com/benbjohnson/litestream/cmd/litestream=litestream
}

# It is told the versions, so that it starts those that are pinned now and not another that the cache still holds.
clusterctl() {
    local part folders=
    for part in kubernetes containerd coredns helm provisioner netpol etcd pause; do
        folders+=,$part-$(version_of "$part")
    done
    build clusterctl clusterctl "-X main.pinned=${folders#,}" .=clusterctl
}

# Builds one part, and prints its folder alone.
if [[ ${1:-} == where ]]; then
    bash "${BASH_SOURCE[0]}" "$2" >&2
    echo "$cache/$2-$(version_of "$2")"
    exit
fi

started=$(date +%s)
for part in "${@:-kubernetes containerd coredns helm provisioner netpol clusterctl etcd pause}"; do
    for name in $part; do
        case $name in
            kubernetes | containerd | coredns | helm | kwok | provisioner | netpol | vet-netpol | s3 | velero | pocketbase | kine | litestream | clusterctl) $name ;;
            etcd) bash "$here/../etcd/build.sh" >/dev/null ;;
            pause) bash "$here/images/build.sh" pause "$cache/pause-$(version_of pause)/pause.tar" >/dev/null ;;
            *) die "no part is named '$name': kubernetes containerd coredns helm kwok provisioner netpol vet-netpol s3 velero pocketbase kine litestream clusterctl etcd pause" ;;
        esac
    done
done
echo "built into $cache in $(($(date +%s) - started)) s"
