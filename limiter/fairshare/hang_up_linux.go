package fairshare

import "golang.org/x/sys/unix"

// hasReceivedFIN reports whether the peer of a socket has closed it, even if there is still data to read.
func hasReceivedFIN(fd uintptr) bool {
	ready, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0)
	return ready > 0
}
