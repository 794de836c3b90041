#!/usr/bin/env bash
# Builds a root file system and the last release's package, once, and runs the tests of this directory in namespaces of
# their own. Those have no link to this machine's network, and end with the tests.
#
#	run.sh PACKAGE.deb [-test.run NAME]
set -euo pipefail
package=$(realpath "$1")
cd "$(dirname "$0")/../.."
((EUID == 0)) || { echo "this needs root, to boot containers and mount volumes" >&2; exit 1; }
for pair in ip:iproute2 mkfs.ext4:e2fsprogs mmdebstrap:mmdebstrap prometheus:prometheus \
	systemd-nspawn:systemd-container; do
	command -v "${pair%:*}" >/dev/null || { echo "${pair%:*} is missing; run: apt install ${pair#*:}" >&2; exit 1; }
done

cache=${XDG_CACHE_HOME:-$HOME/.cache}/rlstore-hosts
mkdir -p "$cache"
work=$(mktemp -d)
cgroup=rlstore-hosts-$$
clean_up() {
	find /sys/fs/cgroup -depth -type d -path "*/$cgroup*" -delete
	rm -rf "$work"
}
trap clean_up EXIT

# The packages come from this machine's own sources, with its proxy.
packages=systemd,systemd-sysv,dbus,ca-certificates,curl,logrotate,needrestart,openssh-server
base=$cache/base-$(cksum <<<"$packages" | cut -d' ' -f1)
if [[ ! -d $base ]]; then
	mapfile -t sources < <(find /etc/apt/sources.list* -type f -size +0 \( -name '*.list' -o -name '*.sources' \))
	apt-config dump | sed -nE '/^Acquire::(Check-|https?::)/Ip' >"$work/apt.conf"
	rm -rf "$base.new"
	mmdebstrap --variant=apt --include=$packages --aptopt="$work/apt.conf" '' "$base.new" "${sources[@]}"
	mv "$base.new" "$base"
fi

release=$(grep -oE '[0-9a-f]{40}' cluster-test/compat/releases_test.go | tail -n 1)
if [[ ! -d $cache/$release ]]; then
	mkdir "$work/release"
	git archive "$release" | tar -xC "$work/release"
	make -C "$work/release" deb ARCHS="$(dpkg --print-architecture)"
	mv "$work/release/dist" "$cache/$release"
fi

go test -vet=off -tags hosts -c -o "$work/test" ./cluster-test/hosts
cd cluster-test/hosts
TMPDIR=$work unshare --net --mount --pid --mount-proc --kill-child "$work/test" -test.v -test.timeout 30m \
	-base "$base" -cgroup "$cgroup" -package "$package" -old-package "$cache/$release"/*.deb "${@:2}"
