//go:build hosts

package hosts

import (
	"context"
	"flag"
	"fmt"
	"log"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

var (
	base       = flag.String("base", "", "root file system of the machines")
	cgroup     = flag.String("cgroup", "", "name of the cgroup for the machines, which the caller removes")
	newPackage = flag.String("package", "", ".deb of this version")
	oldPackage = flag.String("old-package", "", ".deb of the last release")
	sshDir     = filepath.Join(os.TempDir(), "ssh") // root's .ssh on every machine
)

// TestMain makes this process's network the switch between the machines.
func TestMain(m *testing.M) {
	flag.Parse()
	if links, _ := net.Interfaces(); os.Getpid() != 1 || len(links) != 1 {
		log.Fatal("these tests need namespaces of their own; run 'make hosts'")
	}
	out, err := exec.Command("sh", "-ec", `
mount -t tmpfs none /run
ip link set lo up
ip link add switch address 02:00:00:00:00:64 up type bridge
ip address add 10.0.0.100/24 dev switch
mkdir -m 700 "$0" && cd "$0"
mount --bind . "$1/mnt"
chroot "$1" ssh-keygen -q -t ed25519 -N '' -f /mnt/id_ed25519
cp id_ed25519.pub authorized_keys
printf 'StrictHostKeyChecking no\nUserKnownHostsFile /dev/null\n' >config`, sshDir, *base).CombinedOutput()
	if err != nil {
		log.Fatalf("%v: %s", err, out)
	}
	m.Run()
}

// bootScript prepares a machine in the current directory, and then becomes its systemd-nspawn. A successor has the same
// MAC address, so that nobody waits for ARP.
const bootScript = `
mkdir upper work root volume
mount -t overlay none -o "lowerdir=$BASE,upperdir=upper,workdir=work" root
truncate -s 10G volume.img && mkfs.ext4 -q volume.img && mount -o loop volume.img volume
echo $NAME >root/etc/hostname
printf '127.0.0.1 localhost\n127.0.1.1 %s\n' $NAME >root/etc/hosts
echo 'nameserver 127.0.0.1' >root/etc/resolv.conf
: >root/etc/machine-id
cp -aT "$SSH" root/root/.ssh
echo '$nrconf{restart} = "a";' >root/etc/needrestart/conf.d/as-on-ubuntu.conf

ip netns add $ID
ip link add $ID type veth peer name eth0 address 02:00:00:00:00:0$NUMBER netns $ID
ip link set $ID master switch up
ip -n $ID address add 10.0.0.$NUMBER/24 dev eth0
ip -n $ID link set eth0 up
ip -n $ID link set lo up

for tree in /sys/fs/cgroup /sys/fs/cgroup/systemd /sys/fs/cgroup/unified; do
	if [ -f $tree/cgroup.procs ]; then
		mkdir -p $tree/$CGROUP/$ID
		echo $$ >$tree/$CGROUP/$ID/cgroup.procs
	fi
done
exec systemd-nspawn --quiet --boot --directory root --machine $ID --register no --keep-unit --console pipe \
	--network-namespace-path /run/netns/$ID --resolv-conf off --timezone off --link-journal no \
	--bind "$PWD/volume:/var/lib/rlstore"`

const searchPath = "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// machine runs systemd, and has a volume at /var/lib/rlstore.
type machine struct {
	name, ip string
	root     string // its files, apart from the volume
	init     int    // the process id of its systemd
	destroy  func() // cuts its power and its cable
}

var machinesBooted int

// boot starts a new machine at 10.0.0.number, which must be 1 to 9.
func boot(t *testing.T, name string, number int) *machine {
	t.Helper()
	machinesBooted++
	id := fmt.Sprint("machine", machinesBooted)
	dir := filepath.Join(os.TempDir(), id)
	testutil.Must(t, os.Mkdir(dir, 0o700))
	console, err := os.Create(dir + "/console")
	testutil.Must(t, err)
	defer console.Close()
	cmd := exec.Command("sh", "-ec", bootScript)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, console, console
	cmd.Env = []string{
		searchPath, "BASE=" + *base, "CGROUP=" + *cgroup, "SSH=" + sshDir,
		"ID=" + id, "NAME=" + name, fmt.Sprint("NUMBER=", number),
	}
	testutil.Must(t, cmd.Start())

	m := &machine{name: name, ip: fmt.Sprint("10.0.0.", number), root: dir + "/root"}
	testutil.EventuallyOK(t, name+" has booted", func() error {
		if m.init = systemdBelow(cmd.Process.Pid); m.init == 0 {
			return fmt.Errorf("it has no systemd: %s", testutil.ReadFile(t, console.Name()))
		}
		_, err := m.try("systemctl is-active multi-user.target")
		return err
	})
	m.destroy = sync.OnceFunc(func() {
		if t.Failed() {
			out, _ := m.try("journalctl -u 'rlstore*' -n 30 --no-pager")
			t.Logf("the journal of %s ends with:\n%s", name, out)
		}
		exec.Command("ip", "link", "delete", id).Run()
		syscall.Kill(m.init, syscall.SIGKILL)
		cmd.Wait()
	})
	t.Cleanup(m.destroy)
	return m
}

// systemdBelow returns the child of a process that is systemd, or 0.
func systemdBelow(parent int) (pid int) {
	children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", parent))
	for child := range strings.FieldsSeq(string(children)) {
		if name, _ := os.ReadFile("/proc/" + child + "/comm"); string(name) == "systemd\n" {
			fmt.Sscan(child, &pid)
		}
	}
	return pid
}

// try runs a script as root in /root, without a terminal. The first command that fails ends it.
func (m *machine) try(script string) (output string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "nsenter", "--target", fmt.Sprint(m.init), "--all", "--root", "--wd",
		"bash", "-o", "pipefail", "-ec", "cd\n"+script)
	cmd.Env = []string{searchPath, "HOME=/root"}
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("on %s, this failed with %w:\n%s\nIt printed:\n%s", m.name, err, script, out)
	}
	return string(out), err
}

func (m *machine) mustRun(t *testing.T, script string) (output string) {
	t.Helper()
	out, err := m.try(script)
	testutil.Must(t, err)
	return out
}

// waitFor repeats a script until it succeeds.
func (m *machine) waitFor(t *testing.T, script string) {
	t.Helper()
	testutil.EventuallyOK(t, "a command succeeds", func() error {
		_, err := m.try(script)
		if err != nil {
			time.Sleep(200 * time.Millisecond) // each try starts several processes
		}
		return err
	})
}

func (m *machine) write(t *testing.T, path, text string) {
	t.Helper()
	testutil.Must(t, os.MkdirAll(filepath.Dir(m.root+path), 0o755))
	testutil.Must(t, os.WriteFile(m.root+path, []byte(text), 0o644))
}
