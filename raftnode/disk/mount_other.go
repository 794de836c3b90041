//go:build !linux

package disk

// mountID returns "", because only Linux says whether a file system was mounted again.
func mountID(string) string { return "" }
