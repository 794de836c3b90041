//go:build unix

package fairshare

import (
	"math"
	"syscall"
)

// maxOpenFiles returns how many file descriptors this process may have.
func maxOpenFiles() int {
	var files syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) != nil {
		return math.MaxInt32
	}
	return int(min(files.Cur, math.MaxInt32))
}
