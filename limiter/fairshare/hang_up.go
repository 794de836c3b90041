package fairshare

import (
	"context"
	"net"
	"syscall"
)

// HasHungUp reports whether the sender of a request has closed its connection. ctx is the request's context, from a
// server with [TrackIdle].
//
// The context alone would say so too late. After a stall, a server reads requests whose senders have long left, and
// has answered each before it reads the end of the connection.
func HasHungUp(ctx context.Context) bool {
	conn, _ := ctx.Value(connKey{}).(net.Conn)
	return ctx.Err() != nil || isClosedByPeer(conn)
}

func isClosedByPeer(conn net.Conn) (isClosed bool) {
	switch c := conn.(type) {
	case interface{ NetConn() net.Conn }:
		return isClosedByPeer(c.NetConn())
	case *limitedConn:
		return isClosedByPeer(c.Conn)
	case syscall.Conn:
		if raw, err := c.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { isClosed = hasReceivedFIN(fd) }) // it fails once the context ends
		}
	}
	return isClosed
}
