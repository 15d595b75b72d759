#!/bin/sh
# Appends numbers to files and prints them, while signals arrive and children exit: signalled.sh COUNT RESULTS
# A shell installs its traps without SA_RESTART. Any call that fails ends the script.
set -eu
trapped=0
trap 'trapped=$((trapped + 1))' USR1 HUP
trap : CHLD
exec 3>>kept-open
: >"$2/began"
number=0
while [ "$number" -lt "$1" ]; do
  number=$((number + 1))
  echo "$number" >>reopened
  echo "$number" >&3
  echo "printed $number"
  if [ $((number % 20)) -eq 0 ]; then
    echo "$number" >rewritten
    for _ in 1 2 3 4 5; do true & done
    echo "$number" | cat >>piped
  fi
done
echo "$trapped" >"$2/trapped"
