#!/usr/bin/env bash
# Checks the Helm charts without a cluster: lint, the objects against golden files, and that bad values are refused by name.
#
# UPDATE=1 writes the golden and generated files anew: look at their difference before you commit it.
set -euo pipefail
cd "$(dirname "$0")/.."
source tests/isolate.sh
chart=charts/outrigger
here=tests/chart

helm=$(bash tests/cluster/build.sh where helm)/helm
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# Neither the user's repositories and plugins nor their kubeconfig have a say in it.
helm() { env HOME="$work" KUBECONFIG=/dev/null HELM_NAMESPACE=outrigger-system "$helm" "$@"; }
failed=0
fail() {
  echo "chart: $*" >&2
  failed=1
}

# --- the chart is well-formed, and of the version of what it installs
helm lint --strict --quiet "$chart" || fail "helm lint"
wanted=$(awk -F'"' '/^version = /{ print $2; exit }' Cargo.toml)
grep -qx "appVersion: $wanted" "$chart/Chart.yaml" || fail "appVersion is not the workspace's version, $wanted"

# --- the objects of each set of values
for values in "$here"/values/*.yaml; do
  name=$(basename "$values" .yaml)
  golden=$here/golden/$name.yaml
  # The definition is checked below; 500 generated lines in each golden file would hide the rest.
  if ! helm template outrigger "$chart" --values "$values" --set crds.install=false >"$work/$name.yaml" 2>"$work/err"; then
    fail "$name: $(cat "$work/err")"
    continue
  fi
  if [[ ${UPDATE:-} == 1 ]]; then
    cp "$work/$name.yaml" "$golden"
  elif ! diff -u --ignore-blank-lines "$golden" "$work/$name.yaml"; then
    fail "$name differs from $golden; if that is meant: UPDATE=1 make chart"
  fi
  if grep -nE "'\*'|\"\*\"|\[\*\]|- \*$|cluster-admin|\b(escalate|bind|impersonate)\b" "$work/$name.yaml"; then
    fail "$name gives a right that no operator needs"
  fi
done
for golden in "$here"/golden/*.yaml; do
  [[ -e $here/values/$(basename "$golden") ]] || fail "$golden has no values"
done

# --- `helm upgrade --reuse-values` renders with the previous release's defaults, which lack every value that was added since
cp -r "$chart" "$work/reused"
reuse() { cp "$1" "$work/reused/values.yaml"; }
for values in tests/releases/*/values.yaml; do
  reuse "$values"
  diff -u <(helm template outrigger "$chart") <(helm template outrigger "$work/reused") >"$work/diff" ||
    fail "$values renders differently; give new values a default in the templates: $(head -n 20 "$work/diff")"
  monitored=(--set "metrics.podMonitor.enabled=true,metrics.prometheusRule.enabled=true,metrics.dashboard.enabled=true")
  diff -u <(helm template outrigger "$chart" "${monitored[@]}") <(helm template outrigger "$work/reused" "${monitored[@]}") >"$work/diff" ||
    fail "$values renders differently with monitoring enabled: $(head -n 20 "$work/diff")"
done

# --- every alert names its runbook, and links to it only if runbookUrl is set; also with the values of the previous release
pages=$(sed -n 's,^ *runbook: docs/,,p' "$chart/alerts.yaml")
rules() { helm template outrigger "$work/reused" --show-only templates/metrics.yaml --set metrics.prometheusRule.enabled=true "$@"; }
for values in "$chart/values.yaml" tests/releases/*/values.yaml; do
  reuse "$values"
  rules >"$work/rules"
  [[ $(sed -n 's,^ *runbook: docs/,,p' "$work/rules") == "$pages" ]] || fail "$values: an alert names no runbook"
  if grep -m 3 -E 'runbook_url:|https?://' "$work/rules"; then fail "$values: an alert has a link, but runbookUrl is not set"; fi
  for url in https://wiki.example/docs https://wiki.example/docs/ "https://wiki.example/\$1"; do
    rules --set-string "metrics.prometheusRule.runbookUrl=$url" >"$work/rules"
    [[ $(sed -n "s,^ *runbook_url: ${url%/}/,,p" "$work/rules") == "$pages" ]] || fail "$values: an alert does not link to its page below $url"
  done
done

# --- the definitions: the generated ones, kept when the chart is uninstalled
diff -r crds "$chart/files" >/dev/null || fail "the chart's copy of the definitions is old: make generate"
helm template outrigger "$chart" --show-only templates/crd.yaml >"$work/crd.yaml"
(($(grep -c '^    helm.sh/resource-policy: keep$' "$work/crd.yaml") == $(find crds -name '*.yaml' | wc -l))) ||
  fail "a definition would go with the chart, and every object of it"
# As a bag of words: Helm sorts the keys, and writes 9.0 as 9.
words() { sed -E 's/([0-9])[.]0$/\1/' | tr -cs 'A-Za-z0-9' '\n' | sort | uniq -c | sort -rn; }
specs() { awk 'FNR == 1 || /^---$/ { on = 0 } on { print } /^spec:$/ { on = 1 }' "$@" | words; }
if ! diff <(specs crds/*.yaml) <(specs "$work/crd.yaml") >/dev/null; then
  fail "the chart renders other definitions than crds/ holds"
fi

# --- the notes name what was installed
helm install outrigger "$chart" --dry-run=client --set 'watchNamespaces={shop}' >"$work/notes" 2>"$work/err" || fail "notes: $(cat "$work/err")"
for said in "deployment/outrigger" "kubectl apply -n shop" "wait --for=condition=Ready raftcluster/orders" "docs/reference/conditions.md" "a singleton loses its clients"; do
  grep -qF -- "$said" "$work/notes" || fail "the notes do not say '$said'"
done

# --- what is refused, and the word by which the error names it
refused=0
while IFS='|' read -r set word; do
  set=$(sed 's/ *$//' <<<"$set") word=${word# }
  [[ -n $set ]] || continue
  if helm template outrigger "$chart" --set-json "$set" >/dev/null 2>"$work/err"; then
    fail "accepted: $set"
  elif ! grep -qF -- "$word" "$work/err"; then
    fail "the refusal of $set does not name $word: $(cat "$work/err")"
  fi
  refused=$((refused + 1))
done <"$here/refused.txt"
((refused > 15)) || fail "only $refused rows of $here/refused.txt were read"

# --- the cluster chart, its values schema and the RBAC page
python=$(bash tests/clients/build.sh chart)
HOME=$work OUTRIGGER_TEST_HELM=$helm "$python" -m pytest --quiet --tb=short -p no:cacheprovider "$here/test_generated.py" "$here/test_cluster.py" ||
  fail "the Python tests failed"

((failed)) && exit 1
echo "chart: $(find "$here/values" -name '*.yaml' | wc -l) sets of values as in their golden files, $refused bad values refused"
