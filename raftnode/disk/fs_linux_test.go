package disk

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Only the kernel can reject a sync, as Linux does for a device.
func TestTheRealFileSystemAsksTheKernelToSync(t *testing.T) {
	f, err := newOSFiles().OpenWriter(filepath.Split(os.DevNull))
	testutil.Must(t, err)
	defer f.Close()
	testutil.ErrorIs(t, "the sync of a file", f.Sync(), syscall.EINVAL)
	testutil.ErrorIs(t, "the sync of a path", newOSFiles().Sync(os.DevNull), syscall.EINVAL)
}

// The limit applies to the whole process, so this test must not be parallel.
func TestAFailedSnapshotFreesItsSpace(t *testing.T) {
	sink := beginSnapshot(t, openSnapshots(t, t.TempDir()), 9)
	unfinished := sink.(*snapshotSink).dir + unfinishedSuffix
	state, err := os.Open(filepath.Join(unfinished, "state.bin"))
	testutil.Must(t, err)
	defer state.Close()

	var limit syscall.Rlimit
	testutil.Must(t, syscall.Getrlimit(syscall.RLIMIT_FSIZE, &limit))
	testutil.Must(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: 1 << 20, Max: limit.Max}))
	_, err = sink.Write(make([]byte, 2<<20))
	testutil.Must(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &limit))
	testutil.ErrorIs(t, "the write", err, syscall.EFBIG)

	_ = sink.Cancel()
	info, err := state.Stat()
	testutil.Must(t, err)
	testutil.Equal(t, "the size of the file that is still open", info.Size(), 0)
	_, err = os.Stat(unfinished)
	testutil.ErrorIs(t, "its directory", err, os.ErrNotExist)
}

// These are the sizes in Docker Desktop's shared folders.
func TestSpaceIsNotCountedInTheSizeOfWrites(t *testing.T) {
	testutil.Equal(t, "the unit", blockSize(&unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096}), 4096)
}
