#!/bin/sh
# Unless this is an upgrade, dpkg passes "remove", and rpm 0. The data, the logs and their users stay.
set -e
case "$1" in remove | 0)
	[ -d /run/systemd/system ] || exit 0
	systemctl disable rlstore-edge@.service
	systemctl stop 'rlstore-edge@*'
	systemctl disable --now rlstore-edge rlstore
esac
