package redis

import (
	"bufio"
	"net"
	"time"
)

// A TLS connection returns one record for each read, and Lettuce sends each command in a record of its own. So that
// such commands share a batch, a buffer below TLS takes all that the kernel has, and readWaiting empties that buffer.

// ReadAhead gives each connection that buffer. Wrap the listener in TLS afterwards.
func ReadAhead(l net.Listener) net.Listener { return bufferedListener{l} }

type bufferedListener struct{ net.Listener }

func (l bufferedListener) Accept() (net.Conn, error) {
	socket, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return bufferedConn{socket, bufio.NewReaderSize(socket, readBuffer)}, nil
}

type bufferedConn struct {
	net.Conn
	in *bufio.Reader
}

func (c bufferedConn) Read(p []byte) (int, error) { return c.in.Read(p) }
func (c bufferedConn) NetConn() net.Conn          { return c.Conn }

// readWaiting reads what needs no further call to the kernel. The next read returns any lasting error again.
func (c *conn) readWaiting(p []byte) (total int) {
	c.socket.SetReadDeadline(time.Unix(1, 0))
	defer c.socket.SetReadDeadline(time.Time{})
	for total < len(p) {
		n, err := c.socket.Read(p[total:])
		total += n
		if err != nil {
			break
		}
	}
	return total
}
