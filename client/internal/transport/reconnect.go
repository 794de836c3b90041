package transport

import (
	"sync"
	"time"
)

// Once reconnectBurst new connections have not led to a better node, the client tries one in each reconnectEvery.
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

// Doubt notes a refusal which suggests that the connections reach another node than the address now does. The right
// node also refuses like that during a change of leaders, when handshakes would hurt most. So Doubt reconnects only if
// the refusals last.
func (n *Node) Doubt() {
	switch age := n.doubtedAt.age(); {
	case age > 3*reconnectEvery: // the last one had another cause
		n.doubtedAt.setNow()
	case age >= reconnectEvery:
		n.doubtedAt.setNow()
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
