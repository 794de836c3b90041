#!/usr/bin/env bash
# Installs Redis and wrk if they are missing (Debian only), builds rlstore, and compares them. The
# arguments are flags of main.go, such as -rounds 3.
set -euo pipefail
cd "$(dirname "$0")/../.."

missing=()
for program in redis-server wrk; do
	command -v "$program" >/dev/null || missing+=("$program")
done
if ((${#missing[@]})); then
	echo "installing ${missing[*]}" >&2
	sudo=()
	((EUID == 0)) || sudo=(sudo)
	"${sudo[@]}" apt-get update -q >&2
	"${sudo[@]}" apt-get install -q -y --no-install-recommends "${missing[@]}" >&2
fi

go build -o bin/rlstore ./cmd/rlstore
go build -o bin/compare ./bench/compare
exec bin/compare "$@"
