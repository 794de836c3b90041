package deploy

import (
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
)

// rlstore is what make build has built.
const rlstore = "../bin/rlstore"

func need(t *testing.T, programs ...string) {
	// go test sees no files outside of this module, nor those that Helm and the scripts read. So make passes their
	// checksum in a variable, and reading it makes go test drop its cached result when they change.
	_ = os.Getenv("DEPLOY_INPUTS")
	for _, p := range programs {
		if _, err := exec.LookPath(p); err != nil {
			if os.Getenv("TEST_NEED_PROGRAMS") != "" {
				t.Fatal(err)
			}
			t.Skipf("this needs %s; .ci/run installs it", p)
		}
	}
}

func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	out, err := exec.Command(program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", program, args, err, out)
	}
	return string(out)
}

func TestSystemdRestartsANodeUnlessItIsARejectedCopy(t *testing.T) {
	unit, err := os.ReadFile("package/rlstore.service")
	if err != nil {
		t.Fatal(err)
	}
	for line, want := range map[string]bool{
		"\nRestart=always\n": true, "\nStartLimitIntervalSec=0\n": true, "\nRestartPreventExitStatus=78\n": true,
	} {
		if strings.Contains(string(unit), line) != want {
			t.Errorf("want %q in the unit: %v", line, want)
		}
	}
}

// inOverlay runs the script $2 on a copy of this machine's files that disappears afterwards. The directory
// $1 is its /mnt.
const inOverlay = `
mkdir -p $1/overlay && mount -t tmpfs none $1/overlay && cd $1/overlay
mkdir upper work root
mount -t overlay none -o lowerdir=/,upperdir=upper,workdir=work root
mount --bind $1 root/mnt; mount --rbind /dev root/dev; mount --rbind /proc root/proc
chroot root sh -exc "$2"`

func TestPackagesCanBeInstalledAndRemoved(t *testing.T) {
	need(t, "dpkg-deb", "rpmbuild", "systemd-analyze")
	if exec.Command("unshare", "--mount", "true").Run() != nil || os.Getuid() != 0 {
		t.Skip("this needs root, and a mount namespace")
	}
	dir := t.TempDir()
	for i, kind := range []string{"deb", "rpm"} {
		run(t, "package/build.sh", rlstore, runtime.GOARCH, "1.2.3", dir, kind)
		if files, err := os.ReadDir(dir); len(files) != i+1 {
			t.Fatalf("after building the %s, there are the files %v: %v", kind, files, err)
		}
	}
	run(t, "sh", "-ec", `dpkg-deb --extract "$1"/*.deb "$1"/deb`, "sh", dir)
	wantLicenses(t, run(t, "cat", dir+"/deb/usr/share/doc/rlstore/copyright"))
	run(t, "diff", "-r", "proxies", dir+"/deb/usr/share/rlstore/proxies")
	for install, remove := range map[string]string{
		"dpkg --install /mnt/*.deb":         "dpkg --purge rlstore",
		"rpm --install --nodeps /mnt/*.rpm": "rpm --erase rlstore",
	} {
		run(t, "unshare", "--mount", "sh", "-ec", inOverlay, "sh", dir, install+`
cmp /usr/share/doc/rlstore/copyright /mnt/deb/usr/share/doc/rlstore/copyright
diff -r /usr/share/rlstore /mnt/deb/usr/share/rlstore
for name in rlstore rlstore-edge rlstore-edge@2; do
	systemd-analyze verify $name.service
	systemd-analyze security --offline=true --threshold=20 $name.service
	perl -e 'do "/etc/needrestart/conf.d/rlstore.conf"; my %rules = %{$nrconf{override_rc}};
		exit !grep { $ARGV[0] =~ $_ && !$rules{$_} } keys %rules' $name.service
done
test -z "$(find /etc/systemd/system -name 'rlstore*')"
setpriv --reuid=rlstore-edge --regid=rlstore-edge --clear-groups test -r /etc/rlstore/edge.yaml
sed -i 's/^#\([a-z]\)/\1/' /etc/rlstore/rlstore.yaml
setpriv --reuid=rlstore /usr/bin/rlstore config print --config /etc/rlstore/rlstore.yaml
mkdir -p /var/lib/rlstore/groups
`+remove+`
test -z "$(find /usr/lib/systemd/system -name 'rlstore*')"
test ! -e /usr/bin/rlstore -a -d /var/lib/rlstore/groups`)
	}
}
