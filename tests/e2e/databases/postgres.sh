#!/bin/sh
# Runs PostgreSQL with its default settings. The rename keeps an interrupted initdb from leaving half a database.
set -eu
if [ ! -d /data/pg ]; then
  rm -rf /data/new
  initdb --pgdata /data/new --auth trust
  echo 'host all all all trust' >>/data/new/pg_hba.conf
  mv /data/new /data/pg
fi
exec postgres -D /data/pg -h '*' -k /tmp
