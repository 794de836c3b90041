package disk

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// anchorFile is an empty file next to a log. The node never writes to it, so its inode and change time tell the log's
// directory from a copy.
const anchorFile = "anchor"

// cacheID returns the [WALConfig.BootID] of the log in dir. It stays the same only while the kernel has all that was
// written there: in one boot, with the file system mounted throughout, and with the same files. It is "" if the system
// can't tell.
func cacheID(dir string) string {
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	mount := mountID(dir)
	if len(boot) == 0 || mount == "" {
		return ""
	}
	anchor, err := statAnchor(dir)
	if err != nil {
		return ""
	}
	return fmt.Sprintf("%s %s files:%d.%d", strings.TrimSpace(string(boot)), mount, anchor.Ino, anchor.Ctim.Nano())
}

// statAnchor creates the anchor of the log in dir if there is none. It replaces it if one of the log's files was put
// back since: tools such as rsync skip the anchor, but give the files that they copy their old modification time.
func statAnchor(dir string) (anchor unix.Stat_t, err error) {
	path := filepath.Join(dir, anchorFile)
	renew := unix.Stat(path, &anchor) != nil
	entries, err := os.ReadDir(dir)
	if err != nil {
		return anchor, err
	}
	for _, e := range entries {
		var f unix.Stat_t
		if filepath.Ext(e.Name()) == ".wal" && unix.Stat(filepath.Join(dir, e.Name()), &f) == nil {
			renew = renew || f.Mtim != f.Ctim && f.Ctim.Nano() > anchor.Ctim.Nano()
		}
	}
	if !renew {
		return anchor, nil
	}
	_ = os.Remove(path)
	if err := os.WriteFile(path, nil, 0o600); err != nil { // no sync: losing it only signals possible log loss
		return anchor, err
	}
	err = unix.Stat(path, &anchor)
	return anchor, err
}
