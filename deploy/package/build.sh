#!/usr/bin/env bash
# Builds a .deb with dpkg-deb, an .rpm with rpmbuild, or both.
set -euo pipefail
(($# >= 4)) || { echo "usage: $0 BINARY amd64|arm64 VERSION DIRECTORY [deb] [rpm]" >&2; exit 2; }
binary=$1 arch=$2 version=$3 out=$(realpath "$4")
kinds=${*:5}
here=$(dirname "$(realpath "$0")")
summary="Replicated store for rate limits"
url=https://github.com/rlstore/rlstore
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

root=$work/root
install -D -m 755 "$binary" "$root/usr/bin/rlstore"
install -D -m 644 -t "$root/usr/lib/systemd/system" "$here/rlstore.service" "$here/rlstore-edge.service"
# A further edge shares the first one's settings, and takes its own addresses from /etc/default/rlstore-edge-NAME.
sed -e 's/^Description=.*/& %i/' -e 's|^EnvironmentFile=-\(.*\)|&\nEnvironmentFile=\1-%i|' "$here/rlstore-edge.service" |
	install -m 644 /dev/stdin "$root/usr/lib/systemd/system/rlstore-edge@.service"
install -D -m 644 -t "$root/etc/rlstore" "$here/rlstore.yaml" "$here/edge.yaml"
install -D -m 644 "$here/edge-logrotate" "$root/etc/logrotate.d/rlstore-edge"
install -D -m 644 "$here/logrotate" "$root/etc/logrotate.d/rlstore"
install -D -m 644 "$here/needrestart.conf" "$root/etc/needrestart/conf.d/rlstore.conf"
install -d -m 755 "$root/usr/share/rlstore"
cp -R "$here/../proxies" "$root/usr/share/rlstore"
chmod -R u=rwX,go=rX "$root/usr/share/rlstore"
# All licenses are in this file, because minimal systems install no other one from /usr/share/doc.
(cd "$here/../.." && deploy/package/licenses.sh "$root/usr/bin/rlstore") >"$work/licenses"
install -D -m 644 "$work/licenses" "$root/usr/share/doc/rlstore/copyright"

build_rpm() {
	cat >"$work/rlstore.spec" <<END
Name: rlstore
Version: $version
Release: 1
Summary: $summary
License: Apache-2.0
URL: $url
Requires(post): shadow-utils
%define __os_install_post %{nil}
%define _build_id_links none
%define _binary_payload w6.gzdio
%description
$summary
%install
cp -a $root/. %{buildroot}
%post
$(cat "$here/after-install.sh")
%preun
$(cat "$here/before-remove.sh")
%files
%defattr(-, root, root)
/usr/bin/rlstore
/usr/lib/systemd/system/rlstore*.service
/usr/share/doc/rlstore
/usr/share/rlstore
%dir /etc/rlstore
%config(noreplace) /etc/rlstore/rlstore.yaml
%config(noreplace) /etc/rlstore/edge.yaml
%config(noreplace) /etc/logrotate.d/rlstore
%config(noreplace) /etc/logrotate.d/rlstore-edge
%config(noreplace) /etc/needrestart/conf.d/rlstore.conf
END
	declare -A rpm_arch=([amd64]=x86_64 [arm64]=aarch64)
	rpmbuild --quiet -bb --target "${rpm_arch[$arch]}-linux" --define "_topdir $work/rpm" "$work/rlstore.spec"
	mv "$work"/rpm/RPMS/*/*.rpm "$out"
}

build_deb() {
	install -D -m 755 "$here/after-install.sh" "$root/DEBIAN/postinst"
	install -m 755 "$here/before-remove.sh" "$root/DEBIAN/prerm"
	find "$root/etc" -type f -printf '/etc/%P\n' | LC_ALL=C sort >"$root/DEBIAN/conffiles"
	cat >"$root/DEBIAN/control" <<END
Package: rlstore
Version: $version
Architecture: $arch
Maintainer: The rlstore authors
Homepage: $url
Section: net
Priority: optional
Depends: passwd
Recommends: ca-certificates
Description: $summary
END
	dpkg-deb --root-owner-group -Zgzip -z6 --build "$root" "$out"
	rm -r "$root/DEBIAN"
}

for kind in ${kinds:-rpm deb}; do
	"build_$kind"
done
