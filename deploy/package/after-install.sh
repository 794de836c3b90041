#!/bin/sh
# This neither starts nor restarts the node, because the nodes of a cluster must restart one at a time.
set -e
getent passwd rlstore >/dev/null || useradd --system --user-group --home-dir /var/lib/rlstore --shell /sbin/nologin rlstore
[ ! -d /run/systemd/system ] || systemctl daemon-reload
