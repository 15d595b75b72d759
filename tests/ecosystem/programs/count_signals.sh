#!/bin/bash
# Appends numbers to a file until it has handled this many signals: count_signals.sh COUNT
# bash installs its traps without SA_RESTART. Any call that fails ends the script.
set -eu
handled=0 rounds=0
trap 'handled=$((handled + 1))' HUP USR1 USR2 ALRM
echo "began $$"
while ((handled < $1)); do
  rounds=$((rounds + 1))
  echo "$rounds" >>rounds
done
# A shell resets its traps when it exits.
trap '' HUP USR1 USR2 ALRM
echo "handled $handled in $rounds rounds"
