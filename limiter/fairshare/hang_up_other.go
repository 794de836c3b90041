//go:build !linux

package fairshare

// hasReceivedFIN can't tell here, so only a request's context shows that its sender has left.
func hasReceivedFIN(uintptr) bool { return false }
