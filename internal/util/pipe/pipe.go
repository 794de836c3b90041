// Package pipe detects files, such as pipes, that must not be reloaded.
package pipe

import "os"

// Is reports whether a path names something that can be read only once, such as <(…) in a shell. A second attempt would
// get nothing, or wait forever.
func Is(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.Mode().IsRegular() && !info.IsDir()
}
