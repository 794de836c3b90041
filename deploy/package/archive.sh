#!/usr/bin/env bash
# Packs a binary, its licenses and the proxy configurations into BINARY.tar.gz. The same binary always gives the same archive.
set -euo pipefail
(($# == 1)) || { echo "usage: $0 BINARY" >&2; exit 2; }
binary=$(realpath "$1")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$(dirname "$(realpath "$0")")/../.."

install -m 755 "$binary" "$work/rlstore"
deploy/package/licenses.sh "$binary" >"$work/LICENSES.txt"
chmod 644 "$work/LICENSES.txt"
cp -R deploy/proxies "$work"
chmod -R u=rwX,go=rX "$work/proxies"
cd "$work"
TZ=UTC find . -exec touch -t 200001010000 {} +
{ echo rlstore; echo LICENSES.txt; find proxies | LC_ALL=C sort; } |
	tar --format=ustar --owner=0 --group=0 --numeric-owner --no-recursion -cf - -T - | gzip -n >"$binary.tar.gz"
