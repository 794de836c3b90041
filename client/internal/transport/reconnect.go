package transport

import (
	"sync"
	"time"
)

const (
	reconnectBurst = 4
	reconnectEvery = time.Second
)

// Reconnect gives later calls new connections, so that a load balancer, or the name's next address, leads to another
// node. It reports false if it has done so too often.
func (n *Node) Reconnect() bool {
	if n.transport.ownsHTTP() && !n.reconnects.allow() {
		return false
	}
	n.transport.dialer.moveOn()
	if l := n.link.Load(); l != nil {
		l.retire()
	}
	n.transport.Close()
	return true
}

// ReconnectIfRejectionsPersist records a rejection which suggests that the address has moved to another node. One is not
// enough, because the right node also rejects batches during a leader election, when handshakes would hurt most.
func (n *Node) ReconnectIfRejectionsPersist() {
	switch age := n.refusedAt.age(); {
	case age > 3*reconnectEvery: // the last one had another cause
		n.refusedAt.setNow()
	case age >= reconnectEvery:
		n.refusedAt.setNow()
		n.Reconnect()
	}
}

// reconnects is a token bucket. The client imports no other module, so it can't use golang.org/x/time.
type reconnects struct {
	mu     sync.Mutex
	fullAt time.Time
}

func (r *reconnects) allow() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	untilFull := max(0, time.Until(r.fullAt)) + reconnectEvery
	if untilFull > reconnectBurst*reconnectEvery {
		return false
	}
	r.fullAt = time.Now().Add(untilFull)
	return true
}
