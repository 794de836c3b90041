#!/bin/sh
# This starts and restarts nothing, because the nodes of a cluster must restart one at a time, and so must edges.
set -e
getent passwd rlstore >/dev/null || useradd --system --user-group --home-dir /var/lib/rlstore --shell /sbin/nologin rlstore
getent passwd rlstore-edge >/dev/null || useradd --system --user-group --home-dir / --shell /sbin/nologin rlstore-edge
[ ! -d /run/systemd/system ] || systemctl daemon-reload
