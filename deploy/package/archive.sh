#!/usr/bin/env bash
# Packs a binary and its licenses into BINARY.tar.gz. The same binary always gives the same archive.
set -euo pipefail
(($# == 1)) || { echo "usage: $0 BINARY" >&2; exit 2; }
binary=$(realpath "$1")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$(dirname "$(realpath "$0")")/../.."

install -m 755 "$binary" "$work/rlstore"
deploy/package/licenses.sh "$binary" >"$work/LICENSES.txt"
chmod 644 "$work/LICENSES.txt"
TZ=UTC touch -t 200001010000 "$work"/*
tar -C "$work" --format=ustar --owner=0 --group=0 --numeric-owner -cf - rlstore LICENSES.txt | gzip -n >"$binary.tar.gz"
