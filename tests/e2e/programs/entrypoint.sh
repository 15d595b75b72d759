#!/busybox sh
# Prepares a directory as root and then changes its user, as many images' entrypoints do.
# shellcheck shell=sh
set -e
/busybox cp /etc/hostname /www/hostname
/busybox chown nobody /www/hostname
exec /gosu nobody /busybox httpd -f -p 8080 -h /www
