#!/usr/bin/env bash
# Builds localhost/outrigger-test/django:1 with conda-forge's Django, gunicorn and Redis, and prints the path of its OCI archive:
# django-image.sh SIDECAR
#
# The wrapper runs in this image, so it also gets the libraries of the sidecar's binary.
set -euo pipefail
cd "$(dirname "$0")/../.."
source tests/isolate.sh
archive=${OUTRIGGER_CACHE:-$PWD/.cache}/django-image/django.tar
project=tests/ecosystem/programs/django_notes.py
if [[ ! -f $archive || -n $(find "$project" tests/e2e/django-image.sh -newer "$archive") ]]; then
  conda=$(bash tests/conda.sh django=5.2 python=3.12 gunicorn redis-server)
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  root=$work/context
  mkdir -p "$root"/{bin,app,opt/bin,opt/lib}
  cp "$(command -v busybox)" "$root/bin"
  for applet in $(busybox --list); do [[ -e $root/bin/$applet ]] || ln -s busybox "$root/bin/$applet"; done
  cp --dereference "$conda"/{python,redis-server,redis-cli} "$root/opt/bin"
  tar c -C "$conda/../lib" --exclude={'*.po','*.a',idlelib,ensurepip,pip,setuptools,gis,admin} python3.12 | tar x -C "$root/opt/lib"
  cp "$project" "$root/app"
  # As in most images, the running process is not the entrypoint.
  printf '#!/bin/sh\ncd /data && exec "$@"\n' >"$root/entrypoint.sh"
  chmod +x "$root/entrypoint.sh"
  # conda's programs find their own libraries in ../lib.
  { ldd "$1" "$conda"/{python,redis-server,redis-cli} "$conda"/../lib/python3.12/lib-dynload/_{sqlite3,ssl,hashlib,ctypes,bz2,lzma,uuid}.*.so \
    "$conda"/../lib/python3.12/lib-dynload/{zlib,binascii,pyexpat}.*.so; } | grep -o '/[^ ]* (' | cut -d' ' -f1 | sort -u | while read -r library; do
    if [[ $library == "${conda%/bin}"/* ]]; then cp --dereference "$library" "$root/opt/lib"; else install -D "$library" "$root$library"; fi
  done
  cat >"$work/Dockerfile" <<'END'
FROM scratch
COPY . /
ENV PATH=/opt/bin:/bin PYTHONPATH=/app
USER 1000:1000
ENTRYPOINT ["/entrypoint.sh"]
CMD ["python", "-m", "gunicorn", "--bind=:8000", "--workers=2", "--preload", "--worker-tmp-dir=/dev/shm", "django_notes:application"]
END
  buildah=(buildah --root "$work/store" --runroot "$work/run" --storage-driver vfs)
  image=localhost/outrigger-test/django:1
  "${buildah[@]}" bud --isolation chroot --quiet --file "$work/Dockerfile" --tag "$image" "$root" >/dev/null
  mkdir -p "${archive%/*}"
  rm -f "$archive.partial"
  "${buildah[@]}" push --quiet "$image" "oci-archive:$archive.partial:$image"
  mv "$archive.partial" "$archive"
fi
echo "$archive"
