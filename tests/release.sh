#!/usr/bin/env bash
# Builds the release binaries and puts them into target/release: tests/release.sh [--target TRIPLE] [PROGRAM...]
#
# They are static, because an image has no libc. For another target than the host, set CARGO_TARGET_DIR too, as tests/arm64/build.sh does.
# The sidecar is built with the `release` profile, and the other programs with the quicker `operator` profile (Cargo.toml).
set -euo pipefail
cd "$(dirname "$0")/.."
source tests/isolate.sh
directory=${CARGO_TARGET_DIR:-target}
if [[ ${1:-} == --target ]]; then
  target=${2:?--target needs a triple, such as aarch64-unknown-linux-gnu}
  shift 2
else
  target=$(rustc -vV | sed -n 's/^host: //p')
fi
all=(outrigger outrigger-operator outrigger-local kubectl-outrigger)
(($#)) || set -- "${all[@]}"

sidecar=() others=()
for program; do
  case $program in
  outrigger) sidecar=(--package outrigger-sidecar --bin outrigger) ;;
  outrigger-operator | kubectl-outrigger | outrigger-local) others+=(--bin "$program") ;;
  *)
    echo "invalid program \"$program\": expected one of ${all[*]}" >&2
    exit 2
    ;;
  esac
done

mkdir -p "$directory/release"
# `make demo` uses these binaries as long as no source is newer than the beginning of their build.
stamp=$directory/release/.outrigger-built
touch "$stamp.$$"
builds=()
trap 'kill "${builds[@]}" 2>/dev/null || true; rm -f "$stamp.$$"' EXIT

# With a target named, the flags are not for build scripts and macros, which cannot be static.
# Two progress bars would overwrite each other.
export RUSTFLAGS="-C target-feature=+crt-static" CARGO_TERM_PROGRESS_WHEN=never
cargo=(cargo build --locked --target "$target")
# The sidecar's build ends with minutes on one core, so it has priority, and the other build uses the cores that it leaves idle.
if ((${#sidecar[@]})); then
  "${cargo[@]}" --profile release "${sidecar[@]}" &
  builds+=($!)
fi
if ((${#others[@]})); then
  # The packages decide the features of the dependencies. With the same ones each time, `make images` reuses what `make build` compiled.
  nice -n 10 "${cargo[@]}" --profile operator --package outrigger-operator --package outrigger-local "${others[@]}" &
  builds+=($!)
fi

# Cargo prints nothing while it optimizes a large crate or links the sidecar.
next_report=60
while ((${#builds[@]})); do
  for index in "${!builds[@]}"; do
    if ! kill -0 "${builds[index]}" 2>/dev/null; then
      # If this build has failed, the script ends and the trap stops the other one.
      wait "${builds[index]}"
      unset 'builds[index]'
    fi
  done
  sleep 0.2
  if ((SECONDS >= next_report)); then
    echo "building $*: $((SECONDS / 60)) min so far" >&2
    next_report=$((SECONDS + 60))
  fi
done

for program; do
  if [[ $program == outrigger ]]; then profile=release; else profile=operator; fi
  # A link, so that a build that changed nothing costs nothing.
  ln -f "$directory/$target/$profile/$program" "$directory/release/$program"
done
if [[ $* == "${all[*]}" ]]; then mv "$stamp.$$" "$stamp"; fi
