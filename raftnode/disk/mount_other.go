//go:build !linux

package disk

import "golang.org/x/sys/unix"

// mountID returns "", because only Linux says whether a file system was mounted again.
func mountID(string) string { return "" }

func blockSize(s *unix.Statfs_t) uint64 { return uint64(s.Bsize) }
