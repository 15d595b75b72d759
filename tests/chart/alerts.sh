#!/usr/bin/env bash
# Checks the chart's alerts with promtool, and that each has a test and a runbook.
set -euo pipefail
cd "$(dirname "$0")/../.."
source tests/isolate.sh
rules=charts/outrigger/alerts.yaml
tests=tests/chart/alerts_test.yaml

# Prints the list item of a file that begins with this line.
item() { awk -v first="$2" '/^ *- (alert|name): / { sub(/^ */, ""); on = ($0 == first) } on' "$1"; }
failed=0
expect() {
  grep -qE -- "$2" <<<"$1" && return
  echo "alerts: $alert $3" >&2
  failed=1
}

alerts=$(sed -n 's/^ *- alert: //p' "$rules")
for alert in $alerts; do
  expect "$(item "$rules" "- alert: $alert")" 'runbook: docs/.+[.]md' "names no runbook"
  test=$(item "$tests" "- name: $alert")
  expect "$test" "alertname=\"$alert\"" "has no test in $tests"
  expect "$test" 'exp_samples: \[\{' "is never expected to fire"
  expect "$test" 'series: .*="healthy"' "is not tested with a healthy series"
  # Only this alert is not about one cluster.
  [[ $alert == OutriggerNoOperator ]] || expect "$test" 'reason="Hibernated"' "is not tested with a hibernated cluster"
done
((failed == 0)) || exit 1

promtool check rules --lint-fatal "$rules"
promtool test rules "$tests"
echo "alerts: $(wc -w <<<"$alerts") tested"
