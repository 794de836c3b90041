package mesh

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"time"

	"github.com/rlstore/rlstore/internal/clientip"
)

func (p *Port) accept() {
	for p.ctx.Err() == nil {
		nc, err := p.cfg.Listener.Accept()
		if err != nil {
			if p.ctx.Err() != nil {
				return
			}
			p.warn("cannot accept connections from other nodes", "error", err)
			select { // the process may be out of file descriptors for the moment
			case <-time.After(100 * time.Millisecond):
			case <-p.ctx.Done():
			}
			continue
		}
		if c, err := p.track(nc, nil); err == nil {
			p.startHandshake(c)
			p.spawn(func() { p.serve(c) })
		}
	}
}

// startHandshake counts c against maxHandshakes, and evicts another connection if necessary.
func (p *Port) startHandshake(c *conn) {
	c.from = clientip.Key(clientip.Parse(c.RemoteAddr().String()))
	p.mu.Lock()
	p.handshakes = append(p.handshakes, c)
	var oldest *conn
	if len(p.handshakes) > maxHandshakes {
		i := oldestOfBusiest(p.handshakes)
		oldest = p.handshakes[i]
		p.handshakes = slices.Delete(p.handshakes, i, i+1)
	}
	p.mu.Unlock()
	if oldest != nil {
		p.warn("too many connections have not finished their handshake; closed the oldest one from this address",
			"remote", oldest.RemoteAddr())
		oldest.Close()
	}
}

// oldestOfBusiest returns the index of the oldest connection from the network with the most connections.
func oldestOfBusiest(list []*conn) (at int) {
	count := map[string]int{}
	for _, c := range list {
		count[c.from]++
	}
	for i, c := range list {
		if count[c.from] > count[list[at].from] {
			at = i
		}
	}
	return at
}

func (p *Port) endHandshake(c *conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.handshakes = slices.DeleteFunc(p.handshakes, func(other *conn) bool { return other == c })
}

// serve performs the handshake on an accepted connection. Then it hands the connection to its
// Raft group, or answers its calls.
func (p *Port) serve(c *conn) {
	h, err := p.acceptHandshake(c)
	p.endHandshake(c)
	switch {
	case err != nil:
		c.Close()
	case c.group != nil:
		c.group.offer(c)
	default:
		p.serveCalls(c, h.From)
	}
}

// acceptHandshake is the accepting side of the handshake.
func (p *Port) acceptHandshake(c *conn) (h hello, err error) {
	c.SetDeadline(time.Now().Add(p.handshakeTimeout))
	remote := slog.String("remote", c.RemoteAddr().String())
	h, err = readHello(c)
	if errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) {
		return h, err // a port scan or health check, or startHandshake closed it
	}
	var refused *RefusedError
	if err == nil {
		err = p.admit(c, h)
	}
	switch {
	case errors.As(err, &refused):
		log := p.warn
		if refused.Retryable {
			log = p.cfg.Logger.Debug
		}
		log("refused a connection from a node", remote, "peer", printable(h.From.NodeID), "reason", refused.Reason)
		c.Write(refused.answer())
		return h, err
	case err != nil:
		if errors.Is(err, errHTTP) {
			answerHTTP(c)
		}
		p.warn("closed a connection during the handshake", remote, "reason", err)
		return h, err
	}
	if _, err = c.Write(accepted); err != nil {
		return h, err
	}
	return h, c.SetDeadline(time.Time{})
}

// admit returns a *RefusedError if this node must not accept the connection. It sets the
// group of a Raft stream.
func (p *Port) admit(c *conn, h hello) error {
	self := p.cfg.Self()
	switch {
	case inDifferentClusters(self, h.From):
		return &RefusedError{Reason: "belongs to another cluster"}
	case self.Format > max(1, h.From.NewestFormat):
		return refuseForNow("uses format %d, which needs a newer version of rlstore on this node", self.Format)
	case h.From.Format > self.NewestFormat:
		return refuseForNow("needs a newer version of rlstore for format %d", h.From.Format)
	case h.To != "" && h.To != self.NodeID:
		return refuseForNow("is %s, not %s", self.NodeID, printable(h.To))
	case h.protocol == protocolCalls:
		return nil
	case self.ClusterID == "":
		return refuseForNow("is not in a cluster yet")
	case h.From.ClusterID == "":
		return &RefusedError{Reason: "is in a cluster, but the connecting node is not"}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	c.group = p.groups[h.Group]
	if c.group == nil {
		return refuseForNow("does not know about shard %d yet", h.Group)
	}
	return nil
}

func refuseForNow(format string, args ...any) error {
	return &RefusedError{Reason: fmt.Sprintf(format, args...), Retryable: true}
}

// warn logs something that anybody on the network can cause, so it is limited to one message a second, with
// a burst of five.
func (p *Port) warn(msg string, args ...any) {
	if p.warnings.Allow() {
		p.cfg.Logger.Warn(msg, args...)
	}
}
