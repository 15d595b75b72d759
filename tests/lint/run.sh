#!/usr/bin/env bash
# Lints every shell, Python and Go file that exempt.txt does not list, and the workflows. Python outside of tests is also type-checked.
set -euo pipefail
cd "$(dirname "$0")/../.."
source tests/isolate.sh
here=tests/lint
cache=${OUTRIGGER_CACHE:-$PWD/.cache}

all=$(git ls-files --cached --others --exclude-standard | grep -vxFf "$here/exempt.txt")
shell=() python=() typed=() go=()
while IFS= read -r file; do
  [[ -f $file ]] || continue
  case $file in
  tests/*.py | */tests/*.py | */test_*.py) python+=("$file") ;;
  *.py) python+=("$file") typed+=("$file") ;;
  *.go) go+=("$file") ;;
  *.sh) shell+=("$file") ;;
  *) if [[ ${file##*/} != *.* ]] && head -n 1 "$file" | grep -qE '^#!.*\b(ba)?sh\b'; then shell+=("$file"); fi ;;
  esac
done <<<"$all"

failed=0
shellcheck --external-sources "${shell[@]}" || failed=1
actionlint=$(command -v actionlint) || actionlint=$(bash tests/conda.sh actionlint=1.7.12)/actionlint
"$actionlint" || failed=1
if ((${#python[@]})); then
  interpreter=$(bash tests/clients/build.sh lint)
  "$interpreter" -m ruff check --quiet --no-cache --select=E4,E7,E9,F,B,I "${python[@]}" || failed=1
fi
for file in "${typed[@]}"; do
  # Exempt modules are read for their types, but their errors are not reported.
  MYPYPATH=sidecar/clients/python "$interpreter" -m mypy --cache-dir="$cache/mypy" --no-error-summary --disallow-untyped-defs \
    --follow-imports=silent --ignore-missing-imports "$file" || failed=1
done
for file in "${go[@]}"; do
  if gofmt -l "$file" | grep .; then failed=1; fi
  # `make ci-tools` vets these, once it has compiled client-go.
  [[ $file != tests/cluster/modules/netpol/* && $file != tests/cluster/modules/provisioner/elector/* ]] || continue
  # `make test-stores` vets this one, for the same reason.
  [[ $file != tests/stores/gcs/* ]] || continue
  # And `make compat` these.
  [[ $file != tests/ecosystem/* ]] || continue
  # go vet checks whole packages, so the findings in exempt files are filtered out.
  directory=$(dirname "$file")
  if ! findings=$(cd "$directory" && CGO_ENABLED=0 go vet -trimpath . 2>&1); then
    if grep -vE '^(#|go: downloading)' <<<"$findings" | sed -E "s|^(\./)?|$directory/|" | grep -vFf "$here/exempt.txt"; then failed=1; fi
  fi
done
echo "linted ${#shell[@]} shell, ${#python[@]} Python and ${#go[@]} Go files"
exit "$failed"
