//go:build check

package disk

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestLogLossIsPossibleAfterItsVolumeWasMountedAgain(t *testing.T) {
	t.Run("ext4", func(t *testing.T) {
		root := privateMounts(t)
		const mount = "mount -o loop,commit=600 image volume"
		cmd := exec.Command("sh", "-ec", "truncate -s 32M image; mkfs.ext4 -q image; "+mount)
		cmd.Dir = root
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Skipf("this needs mkfs.ext4 and a loop device: %v: %s", err, out)
		}
		data := filepath.Join(root, "volume/data")
		restartAndKill(t, data)
		if _, err := os.Stat("/sys/fs/ext4"); err == nil {
			mustRun(t, root, "mount --bind volume container")
			wantPossibleLogLoss(t, "a restart in a new container", filepath.Join(root, "container/data"), false)
			mustRun(t, root, "umount container")
		}
		// The image has only what has reached the device, like a volume that is detached by force.
		_, before := restartAndKill(t, data)
		mustRun(t, root, "fsfreeze -f volume; cp image detached; fsfreeze -u volume")
		restartAndKill(t, data)
		mustRun(t, root, "umount volume; mv detached image; "+mount)
		mayHaveLostLog, entries := restartAndKill(t, data)
		testutil.Equal(t, "the entries that are left", entries, before+1)
		testutil.Equal(t, "unsure after the loss", mayHaveLostLog, true)
	})
	t.Run("tmpfs", func(t *testing.T) {
		root := privateMounts(t)
		data := filepath.Join(root, "volume/data")
		if err := unix.Mount("none", filepath.Dir(data), "tmpfs", 0, ""); err != nil {
			t.Skip("this needs the privilege to mount:", err)
		}
		restartAndKill(t, data)
		mustRun(t, root, "cp -a volume/data copy")
		wantPossibleLogLoss(t, "a kill", data, false)
		mustRun(t, root, "umount volume; mount -t tmpfs none volume; cp -a copy volume/data")
		wantPossibleLogLoss(t, "a new mount", data, true)
	})
}

// privateMounts gives the test's goroutine, and the programs that it runs, their own mounts. It returns a directory
// with the mount points volume and container.
func privateMounts(t *testing.T) (root string) {
	testutil.NeedProgram(t, "mount")
	root = t.TempDir()
	runtime.LockOSThread() // never unlocked, so the thread ends with the test
	err := unix.Unshare(unix.CLONE_NEWNS)
	if err == nil {
		err = unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "")
	}
	if err != nil {
		t.Skip("this needs the privilege to mount:", err)
	}
	mustRun(t, root, "mkdir volume container")
	t.Cleanup(func() {
		for _, dir := range []string{"container", "volume"} {
			_ = unix.Unmount(filepath.Join(root, dir), unix.MNT_DETACH)
		}
	})
	return root
}
