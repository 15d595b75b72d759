#!/usr/bin/env bash
# Runs tests in emulated virtual machines (docs/internals/testing.md): tests/vm/run.sh [filter-amd64] [filter-arm64] [memory] [ext4] [xfs]
#
# BIN names a directory with a prebuilt `outrigger`. FILTER selects memory and filter tests. CUTS and SEED apply to the power cuts.
set -euo pipefail
cd "$(dirname "$0")/../.."
source tests/isolate.sh
fail() {
  echo "$1" >&2
  exit 2
}
(($#)) || set -- filter-amd64 filter-arm64 memory ext4 xfs
cuts=${CUTS:-50}
seed=${SEED:-$RANDOM}
[[ $cuts =~ ^[1-9][0-9]*$ && $cuts -ge 2 ]] || fail "invalid CUTS \"$cuts\": expected at least 2, half for each filesystem"
[[ $seed =~ ^(0|[1-9][0-9]{0,17})$ ]] || fail "invalid SEED \"$seed\": expected a number of up to 18 digits"
for part in "$@"; do
  [[ $part =~ ^(filter-amd64|filter-arm64|memory|ext4|xfs)$ ]] || fail "invalid part \"$part\": expected filter-amd64, filter-arm64, memory, ext4 or xfs"
done
bash tests/deps.sh
[[ $(uname -m) == x86_64 ]] || fail "the guests run this machine's binaries, so it must be x86_64, not $(uname -m)"

# The filter's tests need no release binary.
others=()
for part in "$@"; do
  if [[ $part == filter-* ]]; then bash tests/vm/filter.sh "${part#filter-}"; else others+=("$part"); fi
done
((${#others[@]})) || exit 0

[[ -n ${BIN:-} ]] || bash tests/release.sh outrigger
built=$(${CARGO:-cargo} test --locked --workspace --no-run --test memory --test power --message-format json-render-diagnostics)
executable() { sed -n "s|.*\"executable\":\"\([^\"]*/$1-[0-9a-f]*\)\".*|\1|p" <<<"$built"; }

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
bash tests/vm/image.sh "$work" "outrigger=${BIN:-target/release}/outrigger" "memory=$(executable memory)" "power=$(executable power)"
export PATH=$work/debs/usr/bin:$work/debs/sbin:$PATH TMPDIR=$work
export LD_LIBRARY_PATH=$work/debs/usr/lib/x86_64-linux-gnu:$work/debs/lib/x86_64-linux-gnu

# format FILESYSTEM SIZE FILE...
format() {
  local file
  for file in "${@:3}"; do
    rm -f "$file"
    truncate -s "$2" "$file"
    "mkfs.$1" -q "$file"
  done
}

memory() {
  # The kernel is told that its time stamp counter runs at 30 GHz, about ten times its real rate. The guest's clock is that much slower,
  # so the timeouts of the members and of the tests suit an emulated CPU.
  local clock="tsc=reliable tsc_early_khz=30000000"
  # The skipped tests have no limit of 128 MiB.
  local tests="memory --test-threads=1 --skip application:: --skip volume:: --skip a_delete_beyond_the_limit ${FILTER:-}"
  format ext4 4G "$work/disk0"
  GUEST_MIB=3072 timeout --foreground --verbose 2h bash tests/vm/boot.sh "$work" "$clock FILESYSTEM=ext4 EMULATED=1 -- $tests" \
    "file=$work/disk0,cache=unsafe" | tee "$work/console"
  grep -q '^test result: ok. [1-9]' "$work/console" || fail "a memory test failed, or none ran"
}

# power FILESYSTEM CUTS SEED
power() {
  echo "power cuts on $1; to repeat them: make test-vm PARTS=$1 CUTS=$cuts SEED=$seed"
  local host=("$(executable power)" host --image "$work" --filesystem "$1" --seed "$3")
  # Most cuts go to a single member, whose losses no peer can hide.
  local of_three=$(($2 * 3 / 10))
  format "$1" 512M "$work"/disk{0..3}
  "${host[@]}" --cuts $(($2 - of_three)) "$work/disk0"
  if ((of_three)); then "${host[@]}" --cuts "$of_three" "$work"/disk{1..3}; fi
}

for part in "${others[@]}"; do
  case $part in
  memory) memory ;;
  ext4) power ext4 $((cuts - cuts / 2)) "$seed" ;;
  xfs) power xfs $((cuts / 2)) $((seed + 1)) ;;
  esac
done
