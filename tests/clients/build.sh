#!/usr/bin/env bash
# Prepares a program of tests/clients, and prints its command, one word a line: tests/clients/build.sh go|rust|python|node|java|application-python|queue|shardmap|dragonboat|counter-go|lint|sbom|chart|consumers|conformance|conformance-go|programs|h2
#
# What it installs is kept in OUTRIGGER_CACHE (.cache at the repository's root), under a name that changes with the pinned versions.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=$(cd "$here/../.." && pwd)
source "$root/tests/isolate.sh"
cache=${OUTRIGGER_CACHE:-$root/.cache}/clients
installed() { # LANGUAGE FILE: the folder for what FILE pins
  echo "$cache/${1##*/}-$(sha256sum "$here/$1/$2" | cut -c1-16)"
}
venv() { # FOLDER: the Python that has what its requirements.txt pins
  local venv
  venv=$(installed "$1" requirements.txt)
  if [[ ! -e $venv/done ]]; then
    rm -rf "$venv"
    bash "$root/tests/deps.sh" venv >&2
    python3 -m venv "$venv" >&2
    "$venv/bin/pip" install --quiet --disable-pip-version-check -r "$here/$1/requirements.txt" >&2
    touch "$venv/done"
  fi
  echo "$venv/bin/python"
}
jars() { # FOLDER: the folder with the jars that its pom.xml pins
  local jars
  jars=$(installed "$1" pom.xml)
  if [[ ! -e $jars/done ]]; then
    rm -rf "$jars"
    mvn --batch-mode --quiet --file "$here/$1/pom.xml" "-Dmaven.repo.local=$cache/maven" "-DoutputDirectory=$jars" dependency:copy-dependencies >&2 || return
    touch "$jars/done"
  fi
  echo "$jars"
}
built_with_go() { # FOLDER BINARY
  local out
  out=$(realpath -m "${CARGO_TARGET_DIR:-$root/target}")
  mkdir -p "$out"
  (cd "$1" && CGO_ENABLED=0 GOFLAGS=-mod=readonly go build -trimpath -o "$out/$2") >&2
  echo "$out/$2"
}
built_here() { # BINARY of this workspace
  PROFILE=dev bash "$root/tests/build.sh" --quiet >/dev/null
  echo "$(realpath -m "${CARGO_TARGET_DIR:-$root/target}")/debug/$1"
}
# Tests ask for the same program at once; the second waits and then finds it built.
mkdir -p "$cache"
exec 9>"$cache/.lock"
flock 9
case ${1:-} in
go) built_with_go "$here/go" go-client ;;
shardmap) built_with_go "$root/examples/shardmap" shardmap ;;
dragonboat) built_with_go "$root/tests/dragonboat" dragonboat ;;
counter-go) built_with_go "$root/tests/counters/go" counter-go ;;
conformance-go) built_with_go "$root/tests/conformance/go" go-driver ;;
rust) built_here rust-client ;;
queue) built_here queue ;;
python)
  printf '%s\n' env PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION=python "$(venv python)" "$here/python/client.py"
  ;;
lint) venv ../lint ;;
sbom) venv ../../scripts/dist ;;
chart) venv ../chart ;;
consumers) venv ../consumers ;;
conformance) venv ../conformance ;;
programs) venv ../ecosystem/programs ;;
h2)
  bash "$root/tests/deps.sh" java >&2
  jars ../ecosystem/programs
  ;;
application-python) venv application-python ;;
node)
  modules=$(installed node package-lock.json)
  if [[ ! -e $modules/done ]]; then
    rm -rf "$modules"
    mkdir -p "$modules"
    cp "$here/node/package.json" "$here/node/package-lock.json" "$modules"
    (cd "$modules" && npm ci --ignore-scripts --no-audit --no-fund) >&2
    touch "$modules/done"
  fi
  printf '%s\n' env "NODE_PATH=$modules/node_modules" node "$here/node/client.js"
  ;;
java)
  jars=$(jars java)
  classes=$(realpath -m "${CARGO_TARGET_DIR:-$root/target}")/java-client
  javac -cp "$jars/*" -d "$classes" "$here/java/Main.java" >&2
  printf '%s\n' java -Xmx256m -XX:TieredStopAtLevel=1 -cp "$classes:$jars/*" Main
  ;;
*)
  echo "usage: tests/clients/build.sh go|rust|python|node|java|application-python|queue|shardmap|dragonboat|counter-go|lint|sbom|consumers|conformance|conformance-go|programs|h2" >&2
  exit 2
  ;;
esac
