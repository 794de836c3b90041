package disk

import (
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// mountID returns an id that changes when the file system of dir is unmounted and mounted again, or "" if there is
// none. It is only valid within one boot.
func mountID(dir string) string {
	var file unix.Stat_t
	var fs unix.Statfs_t
	if unix.Stat(dir, &file) != nil || unix.Statfs(dir, &fs) != nil {
		return ""
	}
	if fs.Type == unix.TMPFS_MAGIC { // its files don't outlive it, so the anchor is enough
		return "tmpfs"
	}
	if id := superblockID(uint64(file.Dev)); id != "" {
		return id
	}
	// The plain mount id is reused at once, so it would miss a new mount. Linux 6.8 added a unique one. Both change
	// when a container restarts. Only a container's own layer may use the plain one, since it is no volume.
	var x unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, dir, 0, unix.STATX_MNT_ID_UNIQUE, &x)
	if err == nil && x.Mask&unix.STATX_MNT_ID_UNIQUE != 0 || fs.Type == unix.OVERLAYFS_SUPER_MAGIC {
		return fmt.Sprintf("mount:%d", x.Mnt_id)
	}
	return ""
}

// superblockID identifies the file system on a block device for as long as it is mounted anywhere, so it survives the
// restart of a container. ext4, XFS and F2FS create a directory in sysfs at each first mount, and sysfs doesn't reuse
// inode numbers. For other file systems, it returns "".
func superblockID(device uint64) string {
	link, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(device), unix.Minor(device)))
	if err != nil {
		return ""
	}
	for _, driver := range []string{"ext4", "xfs", "f2fs"} {
		var entry unix.Stat_t
		if unix.Stat(filepath.Join("/sys/fs", driver, filepath.Base(link)), &entry) == nil {
			return fmt.Sprintf("%s:%d", driver, entry.Ino)
		}
	}
	return ""
}

// blockSize returns the unit of the counts in s. Linux's Bsize is the best size for a write, which may be far larger.
func blockSize(s *unix.Statfs_t) uint64 { return uint64(s.Frsize) }
