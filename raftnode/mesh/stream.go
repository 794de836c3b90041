package mesh

import (
	"context"
	"net"
	"time"

	"github.com/hashicorp/raft"
)

// streamLayer is the stream layer of one Raft group.
//
// Workaround "open connections": Close also closes the group's connections, because the Raft
// library's transport closes neither those that it accepted nor those in its pool.
type streamLayer struct {
	port     *Port
	id       uint32
	accepted chan net.Conn
	ctx      context.Context // ends when the group or its port is closed
	cancel   context.CancelFunc
}

// Group adds a Raft group and returns its stream layer. Close the layer to remove the group.
func (p *Port) Group(id uint32) raft.StreamLayer {
	g := &streamLayer{port: p, id: id, accepted: make(chan net.Conn)}
	g.ctx, g.cancel = context.WithCancel(p.ctx)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.groups[id] = g
	return g
}

func (g *streamLayer) Accept() (net.Conn, error) {
	select {
	case c := <-g.accepted:
		return c, nil
	case <-g.ctx.Done():
		return nil, net.ErrClosed
	}
}

// offer gives a connection to Accept.
func (g *streamLayer) offer(c net.Conn) {
	c = closeWith(g.ctx, c)
	select {
	case g.accepted <- c:
	case <-g.ctx.Done():
	}
}

// Dial ignores its timeout, because a handshake has its own.
func (g *streamLayer) Dial(address raft.ServerAddress, _ time.Duration) (net.Conn, error) {
	return g.port.dial(g.ctx, string(address), hello{protocol: protocolRaft, Group: g.id, From: g.port.cfg.Self()})
}

func (g *streamLayer) Addr() net.Addr { return addr(g.port.cfg.Advertise) }

func (g *streamLayer) Close() error {
	g.cancel()
	return nil
}

// addr is a net.Addr whose host may be a name.
type addr string

func (a addr) Network() string { return "tcp" }
func (a addr) String() string  { return string(a) }
