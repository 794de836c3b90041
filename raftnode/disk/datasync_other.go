//go:build !linux

package disk

import "os"

// syncData puts a file on disk. On macOS, only F_FULLFSYNC empties the drive's cache, and Sync uses that.
func syncData(f *os.File) error { return f.Sync() }
