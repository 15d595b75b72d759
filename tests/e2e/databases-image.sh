#!/usr/bin/env bash
# Builds localhost/outrigger-test/databases:1 with conda-forge's Gitea and Debian's PostgreSQL, Git, SQLite and socat, and prints the path of its
# OCI archive: databases-image.sh SIDECAR
#
# The wrapper runs in this image, so it also gets the libraries of the sidecar's binary.
set -euo pipefail
cd "$(dirname "$0")/../.."
source tests/isolate.sh
archive=${OUTRIGGER_CACHE:-$PWD/.cache}/databases-image/databases.tar
if [[ ! -f $archive || -n $(find tests/e2e/databases tests/e2e/databases-image.sh -newer "$archive") ]]; then
  bash tests/deps.sh consumers >&2
  bash tests/deps.sh sqlite >&2
  gitea=$(bash tests/conda.sh gitea=1.25.5)
  debs=$(bash tests/debs.sh singleton-databases git socat)
  major=$(find /usr/lib/postgresql -path '*/bin/postgres' | cut -d/ -f5 | sort -n | tail -n 1)
  postgres=/usr/lib/postgresql/$major
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  root=$work/context
  mkdir -p "$root"/{bin,etc,usr/bin,usr/lib/git-core}
  cp "$(command -v busybox)" /usr/bin/sqlite3 "$gitea/gitea" "$debs"/usr/bin/{git,socat} "$root/bin"
  for applet in $(busybox --list); do [[ -e $root/bin/$applet ]] || ln -s busybox "$root/bin/$applet"; done
  ln -s /bin/busybox "$root/usr/bin/env"
  for command in git git-receive-pack git-upload-pack; do ln -s /bin/git "$root/usr/lib/git-core/$command"; done
  cp -r --dereference --parents "$postgres"/bin/{initdb,pg_amcheck,pg_isready,postgres} "$postgres"/lib/{amcheck,dict_snowball,plpgsql}.so \
    "/usr/share/postgresql/$major" /usr/share/zoneinfo/UTC "$root"
  cp tests/e2e/databases/* "$root"
  echo 'app:x:65532:65532::/tmp:/bin/sh' >"$root/etc/passwd"
  echo 'app:x:65532:' >"$root/etc/group"
  # A library that this machine lacks is among the unpacked packages.
  libraries=$(echo "$debs"/usr/lib/*-linux-gnu)
  LD_LIBRARY_PATH=$libraries ldd "$1" "$root"/bin/{gitea,git,socat,sqlite3} "$root$postgres"/bin/* | grep -o '/[^ ]* (' | cut -d' ' -f1 | sort -u |
    while read -r library; do install -D "$library" "$root${library#"$debs"}"; done
  printf 'FROM scratch\nCOPY . /\nENV PATH=/bin:%s/bin\nUSER 65532:65532\n' "$postgres" >"$work/Dockerfile"
  buildah=(buildah --root "$work/store" --runroot "$work/run" --storage-driver vfs)
  image=localhost/outrigger-test/databases:1
  "${buildah[@]}" bud --isolation chroot --quiet --file "$work/Dockerfile" --tag "$image" "$root" >/dev/null
  mkdir -p "${archive%/*}"
  rm -f "$archive.partial"
  "${buildah[@]}" push --quiet "$image" "oci-archive:$archive.partial:$image"
  mv "$archive.partial" "$archive"
fi
echo "$archive"
