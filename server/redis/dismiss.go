package redis

import (
	"io"
	"net"
	"time"

	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/pipeline/breaker"
)

// A Kubernetes Service leaves a connection with its node, even if that node is partitioned. So such a node
// dismisses the clients whose takes fail, and they connect to another.
//
// The protocol can't announce that, so some clients fail their next command. That is why a client stays while
// on_unavailable decides its takes.

const (
	// A node can't tell whether the others work. In case none does, these bound the handshakes.
	minUnserved         = 2 * time.Second
	dismissalsPerSecond = 50

	lingerTime = time.Second
)

func (c *conn) noteResults(results []adapter.Result) {
	isServed := false
	for i := range results {
		isServed = isServed || results[i].Err == nil
		c.hasFailed = c.hasFailed || breaker.IsOutage(results[i].Err)
	}
	if isServed {
		c.servedAt = time.Now()
	}
}

func (c *conn) shouldDismiss() bool {
	if !c.hasFailed || c.CanServe == nil || time.Since(c.servedAt) < minUnserved {
		return false
	}
	return !c.CanServe() && c.dismissals.Allow()
}

// dismiss ignores further commands until the client has closed its side. Closing with unread input would reset the
// connection. The client could then lose replies, and send their commands again.
func (c *conn) dismiss() {
	closeWrite(c.socket)
	c.socket.SetReadDeadline(time.Now().Add(lingerTime))
	io.Copy(io.Discard, c.socket)
}

func closeWrite(socket net.Conn) {
	if half, ok := socket.(interface{ CloseWrite() error }); ok {
		half.CloseWrite()
	}
	if wrapper, ok := socket.(interface{ NetConn() net.Conn }); ok {
		closeWrite(wrapper.NetConn())
	}
}
