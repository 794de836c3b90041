package disk

import (
	"os"
	"syscall"
)

// syncData puts a file's content on disk, with what is needed to read it. It leaves out the time of the last change,
// for which ext4 and XFS would commit their journal.
func syncData(f *os.File) error {
	for {
		if err := syscall.Fdatasync(int(f.Fd())); err != syscall.EINTR {
			return os.NewSyscallError("fdatasync "+f.Name(), err)
		}
	}
}
