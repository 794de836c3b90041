#!/bin/sh
# Unless this is an upgrade, dpkg passes "remove", and rpm 0. The data and its user stay.
set -e
case "$1" in remove | 0)
	[ ! -d /run/systemd/system ] || systemctl disable --now rlstore
esac
