#!/usr/bin/env bash
# Builds the real etcd, etcdctl and etcdutl from pinned Go modules into an ignored cache folder, and prints that folder.
# With the argument `watchers`, builds only tests/etcd/watchers into the target folder, and prints the program.
#
# The folder is keyed by the version in server/go.mod, so that a second run builds nothing. OUTRIGGER_CACHE names
# another place than .cache at the repository's root. Everything but the folder's name goes to stderr.
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=$(cd "$here/../.." && pwd)
source "$root/tests/isolate.sh"
version=$(sed -n 's|^require go.etcd.io/etcd/server/v3 v||p' "$here/server/go.mod")
ctl_version=$(awk '$1 == "go.etcd.io/etcd/etcdctl/v3" { sub("^v", "", $2); print $2 }' "$here/etcdctl/go.mod")
utl_version=$(awk '$1 == "go.etcd.io/etcd/etcdutl/v3" { sub("^v", "", $2); print $2 }' "$here/etcdutl/go.mod")
client_version=$(awk '$1 == "go.etcd.io/etcd/client/v3" { sub("^v", "", $2); print $2 }' "$here/watchers/go.mod")
if [[ -z $version || $version != "$ctl_version" || $version != "$utl_version" || $version != "$client_version" ]]; then
    echo "tests/etcd: server/go.mod pins etcd '$version', etcdctl/go.mod etcdctl '$ctl_version', etcdutl/go.mod etcdutl '$utl_version' and watchers/go.mod the client '$client_version': pin all to one version" >&2
    exit 1
fi

cache=${OUTRIGGER_CACHE:-$root/.cache}
out=$cache/etcd-$version
mkdir -p "$out"

# Two test runs may start at once; the second waits and then finds the work done.
exec 9>"$out/.lock"
flock 9

build() { # FOLDER PACKAGE NAME: built under another name, so that an interrupted build leaves nothing half done
    if ! command -v go >/dev/null; then
        echo "tests/etcd: Go is not on the PATH; it builds the real etcd that tests and benchmarks run against" >&2
        exit 1
    fi
    echo "building $3 $version" >&2
    (cd "$here/$1" && CGO_ENABLED=0 GOGC=400 GOFLAGS=-mod=readonly go build -trimpath -ldflags "-s -w" -o "$out/$3.partial" "$2") >&2
    mv "$out/$3.partial" "$out/$3"
}
if [[ ${1:-} == watchers ]]; then
    # Ours: it belongs to this checkout, and is built each time, for Go compiles only what has changed.
    out=${CARGO_TARGET_DIR:-$root/target}
    mkdir -p "$out"
    build watchers . watchers
    echo "$out/watchers"
    exit
fi
if [[ ! -x $out/etcd ]]; then build server . etcd; fi
for tool in etcdctl etcdutl; do
    if [[ ! -x $out/$tool ]]; then build $tool "go.etcd.io/etcd/$tool/v3" $tool; fi
done
echo "$out"
