#!/bin/sh
# Runs Gitea with its default indexers and queues, and a UDP server that appends each datagram to a file before it echoes it.
set -eu
if [ ! -f /data/custom/conf/app.ini ]; then
  mkdir -p /data/custom/conf
  cat >/data/custom/conf/new.ini <<END
RUN_USER = app
[database]
DB_TYPE = sqlite3
[repository]
SCRIPT_TYPE = sh
[security]
INSTALL_LOCK = true
[server]
DISABLE_SSH = true
[cron.update_checker]
ENABLED = false
END
  mv /data/custom/conf/new.ini /data/custom/conf/app.ini
fi
# shellcheck disable=SC2016 # socat's shell expands it
socat UDP4-RECVFROM:5353,fork 'SYSTEM:read -r line && echo $line >>/data/datagrams && echo $line' &
exec gitea --work-path /data web
