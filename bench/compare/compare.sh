#!/usr/bin/env bash
# Builds rlstore, and compares it with Redis, etcd and its last release. The arguments are flags of main.go.
#
# REDIS_SERVER names the program of Redis 8.8 or later. Without it, micromamba installs that version from conda-forge,
# because Debian's has no INCREX. If they are missing, etcd comes from conda-forge, and wrk from Debian.
set -euo pipefail
cd "$(dirname "$0")/../.."

if [[ -z ${REDIS_SERVER:-} ]] && command -v micromamba >/dev/null; then
	dir=${XDG_CACHE_HOME:-$HOME/.cache}/rlstore-redis # .ci/run uses the same one
	export REDIS_SERVER=$dir/bin/redis-server
	if [[ ! -x $REDIS_SERVER ]]; then
		echo "installing Redis in $dir" >&2
		micromamba create -qy -c conda-forge -p "$dir" redis-server=8.8 >&2
	fi
fi
if ! command -v etcd >/dev/null && command -v micromamba >/dev/null; then
	dir=${XDG_CACHE_HOME:-$HOME/.cache}/rlstore-etcd
	PATH=$PATH:$dir/bin
	if [[ ! -x $dir/bin/etcd ]]; then
		echo "installing etcd in $dir" >&2
		micromamba create -qy -c conda-forge -p "$dir" etcd >&2 || true # then its column is skipped
	fi
fi
if ! command -v wrk >/dev/null; then
	echo "installing wrk" >&2
	sudo=()
	((EUID == 0)) || sudo=(sudo)
	"${sudo[@]}" apt-get update -q >&2
	"${sudo[@]}" apt-get install -q -y --no-install-recommends wrk >&2
fi

go build -o bin/rlstore ./cmd/rlstore
go build -o bin/compare ./bench/compare
sync # or the first measurement would wait for the disk to write these programs
exec bin/compare "$@"
