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

// AddGroup adds a Raft group and returns its stream layer. Close the layer to remove the group.
func (p *Port) AddGroup(id uint32) raft.StreamLayer {
	layer := &streamLayer{port: p, id: id, accepted: make(chan net.Conn)}
	layer.ctx, layer.cancel = context.WithCancel(p.ctx)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.groups[id] = layer
	return layer
}

func (s *streamLayer) Accept() (net.Conn, error) {
	select {
	case c := <-s.accepted:
		return c, nil
	case <-s.ctx.Done():
		return nil, net.ErrClosed
	}
}

// offer gives a connection to Accept.
func (s *streamLayer) offer(c net.Conn) {
	c = closeWith(s.ctx, c)
	select {
	case s.accepted <- c:
	case <-s.ctx.Done():
	}
}

// Dial ignores its timeout, because a handshake has its own.
func (s *streamLayer) Dial(address raft.ServerAddress, _ time.Duration) (net.Conn, error) {
	return s.port.dial(s.ctx, string(address), hello{protocol: protocolRaft, Group: s.id, From: s.port.cfg.Self()})
}

func (s *streamLayer) Addr() net.Addr { return addr(s.port.cfg.Advertise) }

func (s *streamLayer) Close() error {
	s.cancel()
	return nil
}

// addr is a net.Addr whose host may be a name.
type addr string

func (a addr) Network() string { return "tcp" }
func (a addr) String() string  { return string(a) }
