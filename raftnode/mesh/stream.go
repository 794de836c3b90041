package mesh

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/hashicorp/raft"
)

// group is the stream layer of one Raft group.
//
// Workaround "open connections": Close also closes the group's connections, because the Raft
// library's transport closes neither those that it accepted nor those in its pool.
type group struct {
	port     *Port
	id       uint32
	accepted chan *conn
	ctx      context.Context // ends when the group or its port is closed
	cancel   context.CancelFunc
}

// Group adds a Raft group and returns its stream layer. Close the layer to remove the group.
func (p *Port) Group(id uint32) raft.StreamLayer {
	g := &group{port: p, id: id, accepted: make(chan *conn)}
	g.ctx, g.cancel = context.WithCancel(p.ctx)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.groups[id] != nil {
		panic(fmt.Sprintf("mesh: group %d is already open", id))
	}
	p.groups[id] = g
	return g
}

// Accept implements net.Listener.
func (g *group) Accept() (net.Conn, error) {
	select {
	case c := <-g.accepted:
		return c, nil
	case <-g.ctx.Done():
		return nil, net.ErrClosed
	}
}

// offer gives a connection to Accept.
func (g *group) offer(c *conn) {
	select {
	case g.accepted <- c:
	case <-g.ctx.Done():
		c.Close()
	}
}

// Dial implements raft.StreamLayer.
func (g *group) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(g.ctx, timeout)
	defer cancel()
	c, err := g.port.dial(ctx, string(address), hello{protocol: protocolRaft, Group: g.id, From: g.port.cfg.Self()}, g)
	if err != nil {
		return nil, fmt.Errorf("shard %d: %w", g.id, err)
	}
	return c, nil
}

// Addr implements net.Listener.
func (g *group) Addr() net.Addr { return addr(g.port.cfg.Advertise) }

// Close implements net.Listener.
func (g *group) Close() error {
	g.port.mu.Lock()
	if g.port.groups[g.id] == g {
		delete(g.port.groups, g.id)
	}
	g.port.mu.Unlock()
	g.cancel()
	g.port.closeConns(func(c *conn) bool { return c.group == g })
	return nil
}

// addr is a net.Addr whose host may be a name.
type addr string

func (a addr) Network() string { return "tcp" }
func (a addr) String() string  { return string(a) }
