#!/bin/sh
# `make demo` links target/bin/outrigger-local to this script, because the demo does not need that program and its Kubernetes types.
# The first call builds the program, points the link at it, and runs it.
set -eu
name=$(basename "$0")
echo "building $name, once" >&2
bin=$(PROFILE=dev bash "$(dirname "$(realpath "$0")")/build.sh" --bin="$name" </dev/null)
ln -sfr "$bin/$name" "$0"
exec "$bin/$name" "$@"
