package mesh

import (
	"context"
	"errors"
	"net"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/internal/poll"
)

// portTimeout is how long a port may take to refuse connections after the first one has closed.
// The kernel closes the sockets of a process one after the other.
const portTimeout = 250 * time.Millisecond

// PortRefuses reports whether the machine at addr refuses connections. If the peer is alive, it
// connects only once.
func PortRefuses(ctx context.Context, dial func(context.Context, string) (net.Conn, error), addr string) bool {
	ctx, cancel := context.WithTimeout(ctx, portTimeout)
	defer cancel()
	refused := false
	err := poll.Until(ctx, 10*time.Millisecond, func() bool {
		conn, err := dial(ctx, addr)
		refused = errors.Is(err, syscall.ECONNREFUSED)
		return refused || err == nil && !closes(ctx, conn)
	})
	return err == nil && refused
}

// closes reports whether the other side closes a new connection before ctx ends. A live node
// waits longer than that for a handshake. The kernel may accept a connection for a process that
// is ending, and closes it at once.
func closes(ctx context.Context, conn net.Conn) bool {
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer conn.Close()
	defer stop()
	_, _ = conn.Read(make([]byte, 1))
	return ctx.Err() == nil
}
