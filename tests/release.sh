#!/usr/bin/env bash
# Builds the release binaries and puts them into target/release: tests/release.sh [--quick] [--target TRIPLE] [PROGRAM...]
#
# They are static, because an image has no libc. For another target than the host, set CARGO_TARGET_DIR too, as tests/arm64/build.sh does.
# The sidecar is built with the `release` profile, and the other programs with the quicker `operator` profile (Cargo.toml).
# With --quick, all are built together with the unoptimized profile `quick`, so each dependency is compiled once.
set -euo pipefail
cd "$(dirname "$0")/.."
source tests/isolate.sh
directory=${CARGO_TARGET_DIR:-target}
sidecar_profile=release others_profile=operator
if [[ ${1:-} == --quick ]]; then
  sidecar_profile=quick others_profile=quick
  shift
fi
# Cargo runs rustc in the root of the workspace.
sidecar_flags=(-C link-arg=-Tsidecar/rare-code.ld)
if [[ ${1:-} == --target ]]; then
  target=${2:?--target needs a triple, such as aarch64-unknown-linux-gnu}
  shift 2
else
  target=$(rustc -vV | sed -n 's/^host: //p')
  # A program reads its relocations when it starts, and they then count toward its RSS. Packing them saves a member 0.7 MiB, but a
  # program that is linked with a glibc before 2.36 would crash. The version of another target's glibc is not known here.
  if [[ $(getconf GNU_LIBC_VERSION 2>/dev/null) =~ ^glibc\ 2\.([0-9]+) ]] && ((BASH_REMATCH[1] >= 36)); then
    sidecar_flags+=(-C "link-arg=-Wl,-z,pack-relative-relocs")
  fi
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

if [[ $sidecar_profile == "$others_profile" ]]; then
  others+=("${sidecar[@]}")
  sidecar=()
fi

mkdir -p "$directory/release"
# `make demo` uses these binaries as long as no source is newer than the beginning of their build.
stamp=$directory/release/.outrigger-built
touch "$stamp.$$"
builds=()
trap 'kill "${builds[@]}" 2>/dev/null || true; rm -f "$stamp.$$"' EXIT

# With a target named, the flags are not for build scripts and macros, which cannot be static.
# Two progress bars would overwrite each other.
export RUSTFLAGS="-C target-feature=+crt-static" CARGO_TERM_PROGRESS_WHEN=never
common=(--locked --target "$target")
# The sidecar's build ends with minutes on one core, so it has priority, and the other build uses the cores that it leaves idle.
if ((${#sidecar[@]})); then
  cargo rustc "${common[@]}" --profile "$sidecar_profile" "${sidecar[@]}" -- "${sidecar_flags[@]}" &
  builds+=($!)
fi
if ((${#others[@]})); then
  # The packages decide the features of the dependencies. With the same ones each time, `make images` reuses what `make build` compiled.
  nice -n 10 cargo build "${common[@]}" --profile "$others_profile" --package outrigger-operator --package outrigger-local "${others[@]}" &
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
  if [[ $program == outrigger ]]; then profile=$sidecar_profile; else profile=$others_profile; fi
  # A link, so that a build that changed nothing costs nothing.
  ln -f "$directory/$target/$profile/$program" "$directory/release/$program"
done
if [[ $* == "${all[*]}" ]]; then mv "$stamp.$$" "$stamp"; fi
