#!/bin/sh
# An upgrade deletes the nginx include of 0.15.0, and an nginx that still loads it would fail only at its next restart.
set -e
case "$1" in install | abort-upgrade | 1) exit 0 ;; esac # dpkg passes "upgrade", and rpm 2 or more

for path in /etc/nginx/rlstore /etc/nginx/rlstore/*; do
	case "$(readlink -e "$path")" in /usr/share/rlstore/*)
		cat >&2 <<END
cannot upgrade rlstore: $path links to the nginx include, which this version deletes, so nginx
would fail at its next restart. The include can open password-protected pages, and the edge replaces it.

1. Replace the link with a copy, which keeps nginx working during the move:
     cd /etc/nginx && cp -RL rlstore rlstore.copy && rm -r rlstore && mv rlstore.copy rlstore
2. Run this upgrade again.
3. Start 'rlstore edge --proxy-addr ... --proxy-to ... --proxy-policies ...' in front of your application.
4. In nginx, point proxy_pass at the edge, set X-Forwarded-For, and remove the lines that the include needed.
5. Delete /etc/nginx/rlstore and /etc/nginx/rlstore-cluster.conf, run 'nginx -t' and reload nginx.

See https://github.com/rlstore/rlstore/blob/main/CHANGELOG.md#move-from-the-nginx-include
END
		exit 1
	esac
done
