package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// network simulates TCP connections between hosts. Bytes arrive in order and at most once. Faults can
//
//   - delay them;
//   - cut a link in one direction. When it is restored, the bytes arrive late, unless the connection
//     has broken;
//   - hold back all that a host sends and receives, as if its process were paused;
//   - break connections, and lose the end of what was sent.
//
// mu guards everything. Nobody waits while holding it.
type network struct {
	rng      *rand.Rand    // under mu
	distance time.Duration // adds to the latency between any two hosts; it never changes

	mu        sync.Mutex
	listeners map[string]*listener // by address
	conns     map[*conn]struct{}   // one end of each open connection
	links     map[[2]string]*link  // with faults, by sender and receiver
	paused    map[string][]func()  // by host: what happens when it wakes up
	closed    map[string]bool      // the addresses whose packets a firewall drops
	guarded   map[string]bool      // the addresses to which a firewall drops only new connections
	lastConn  int                  // number of the last connection
}

// link is one direction between two hosts.
type link struct {
	cut   bool
	since time.Time
	delay time.Duration // in addition to the latency
	mtu   int           // if set, a larger write is lost, with all that follows on its connection

	rate      int       // bytes per second that all its connections share; 0 if there is no limit
	busyUntil time.Time // with what was sent so far
}

// transmit returns when the link will have sent some more bytes.
func (l *link) transmit(bytes int) time.Time {
	if l.rate == 0 {
		return time.Now()
	}
	queue := max(0, time.Until(l.busyUntil))
	l.busyUntil = time.Now().Add(queue + time.Duration(bytes)*time.Second/time.Duration(l.rate))
	return l.busyUntil
}

const (
	// The latency of a segment. Most are close to the minimum.
	latencyMin = 50 * time.Microsecond
	latencyMax = 2 * time.Millisecond
	// window is how many bytes can be unread in one direction.
	window = 256 << 10
	// keepAlive is how long a connection survives without the other end.
	keepAlive = 11 * time.Second
	// retransmit is the maximum delay of bytes after a cut.
	retransmit = 400 * time.Millisecond
)

var (
	errRefused = syscall.ECONNREFUSED
	errReset   = errors.New("connection reset by peer")
	errTimeout = errors.New("connection timed out")
)

func newNetwork(rng *rand.Rand) *network {
	return &network{
		rng: rng, listeners: map[string]*listener{}, conns: map[*conn]struct{}{},
		links: map[[2]string]*link{}, paused: map[string][]func(){}, closed: map[string]bool{},
		guarded: map[string]bool{},
	}
}

// hostOf returns the host of an address.
func hostOf(addr string) string { host, _, _ := strings.Cut(addr, ":"); return host }

// link returns the state of one direction. The caller holds n.mu.
func (n *network) link(from, to string) *link {
	l := n.links[[2]string{from, to}]
	if l == nil {
		l = &link{}
		n.links[[2]string{from, to}] = l
	}
	return l
}

// randomLatency returns a random latency. The caller holds n.mu.
func (n *network) randomLatency(from, to string) time.Duration {
	d := latencyMin + time.Duration(n.rng.ExpFloat64()*float64(100*time.Microsecond))
	return min(d, latencyMax) + n.distance + n.link(from, to).delay
}

// cut stops everything that from sends to to.
func (n *network) cut(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.link(from, to)
	if l.cut {
		return
	}
	l.cut, l.since = true, time.Now()
	time.AfterFunc(keepAlive, func() { n.silence(from, to) })
}

// silence breaks the connections of a link that has been cut for keepAlive.
func (n *network) silence(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.link(from, to)
	if !l.cut || time.Since(l.since) < keepAlive {
		return
	}
	for _, c := range n.between(from, to) {
		n.fail(c, errTimeout)
	}
}

// fail breaks a connection, and loses what has not arrived. c is the dialer's end. The caller holds n.mu.
func (n *network) fail(c *conn, err error) {
	c.in.fail(err)
	c.out.fail(err)
	delete(n.conns, c)
}

// between returns the connections between two hosts, oldest first. The caller holds n.mu.
func (n *network) between(a, b string) (list []*conn) {
	for c := range n.conns {
		if c.local == a && c.remote == b || c.local == b && c.remote == a {
			list = append(list, c)
		}
	}
	slices.SortFunc(list, func(a, b *conn) int { return cmp.Compare(a.id, b.id) })
	return list
}

// heal ends a cut. What it held back arrives late.
func (n *network) heal(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.link(from, to)
	if !l.cut {
		return
	}
	l.cut = false
	for _, c := range n.between(from, to) {
		for _, h := range []*half{c.in, c.out} {
			if h.from == from && h.to == to {
				h.resume(upTo(n.rng, retransmit))
			}
		}
	}
}

// pauseHost holds back what a host sends and receives. Unlike a cut, it breaks no connections, and others can open new
// ones, because the kernel of a paused process still answers.
func (n *network) pauseHost(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.isPaused(host) {
		n.paused[host] = nil
	}
}

// isPaused needs n.mu.
func (n *network) isPaused(host string) bool { _, ok := n.paused[host]; return ok }

// whenAwake runs f now, or when the host wakes up. The caller holds n.mu, and so does f.
func (n *network) whenAwake(host string, f func()) {
	if n.isPaused(host) {
		n.paused[host] = append(n.paused[host], f)
	} else {
		f()
	}
}

// wakeHost ends a pause. What it held back arrives at once.
func (n *network) wakeHost(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	held := n.paused[host]
	delete(n.paused, host)
	for _, f := range held {
		f()
	}
}

// closePort drops all packets to an address. The connections that its host opens still work.
func (n *network) closePort(addr string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.closed[addr] = true
	for c := range n.conns {
		if c.remoteAddr == addr {
			c.in.isDropped, c.out.isDropped = true, true
		}
	}
}

// openPort ends closePort, and resets the connections that have lost packets.
func (n *network) openPort(addr string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.closed, addr)
	for c := range n.conns {
		if c.remoteAddr == addr {
			n.fail(c, errReset)
		}
	}
}

// guardPort turns a firewall on or off that drops new connections to an address.
func (n *network) guardPort(addr string, on bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.guarded[addr] = on
}

// resetIdle resets the connections to an address on which the dialer has sent nothing for some time.
func (n *network) resetIdle(addr string, idle time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if c.remoteAddr == addr && time.Since(c.out.last) > idle {
			n.fail(c, errReset)
		}
	}
}

// setMTU makes a link lose larger writes in both directions. 0 ends that, but not for what was lost.
func (n *network) setMTU(a, b string, bytes int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.link(a, b).mtu = bytes
	n.link(b, a).mtu = bytes
}

// slow adds a delay to a direction.
func (n *network) slow(from, to string, d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.link(from, to).delay = d
}

// limit lets a direction carry so many bytes per second.
func (n *network) limit(from, to string, rate int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.link(from, to).rate = rate
}

// breakAll resets all connections between two hosts. The end of what was sent is lost.
func (n *network) breakAll(a, b string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.between(a, b) {
		n.fail(c, errReset)
	}
}

// crash closes a host's sockets. If silent, the machine lost power, so the other ends notice nothing.
func (n *network) crash(host string, silent bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for addr, l := range n.listeners {
		if hostOf(addr) == host {
			l.close()
		}
	}
	var gone []*conn
	for c := range n.conns {
		if c.local == host || c.remote == host {
			gone = append(gone, c)
		}
	}
	slices.SortFunc(gone, func(a, b *conn) int { return cmp.Compare(a.id, b.id) })
	for _, c := range gone {
		sent, heard := c.out, c.in // by this host
		if c.remote == host {
			sent, heard = c.in, c.out
		}
		sent.lose(n.rng)
		sent.closed = true
		heard.closed = true // nobody reads, so writers block
		after, why := keepAlive, errTimeout
		if !silent {
			after, why = n.randomLatency(host, sent.to), errReset
		}
		time.AfterFunc(after, func() {
			n.mu.Lock()
			defer n.mu.Unlock()
			sent.fail(why)
			heard.fail(why)
		})
		delete(n.conns, c)
	}
}

// listen fails if the address has a listener.
func (n *network) listen(addr string) (*listener, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners[addr] != nil {
		return nil, fmt.Errorf("listen %s: address already in use", addr)
	}
	l := &listener{n: n, at: addr, queue: make(chan *conn, 128), done: make(chan struct{})}
	n.listeners[addr] = l
	return l, nil
}

// dialer returns a function that dials from a host. It fails when alive returns false.
func (n *network) dialer(from string, alive func() bool) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		c, err := n.dial(ctx, from, addr, alive)
		if err != nil {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: address(addr), Err: err}
		}
		return c, nil
	}
}

// dial connects two hosts. It waits while the link is cut in one direction, or the dialer is paused.
func (n *network) dial(ctx context.Context, from, addr string, alive func() bool) (net.Conn, error) {
	to := hostOf(addr)
	for try := 0; ; try++ {
		if !alive() {
			// Fail slowly: the Raft library retries immediately, so virtual time would otherwise never pass.
			return nil, errors.Join(pause(ctx, time.Millisecond), errRefused)
		}
		n.mu.Lock()
		there, back := n.link(from, to), n.link(to, from)
		if there.cut || back.cut || n.isPaused(from) || n.closed[addr] || n.guarded[addr] {
			n.mu.Unlock()
			if err := pause(ctx, 100*time.Millisecond<<min(try, 4)); err != nil { // the next SYN
				return nil, err
			}
			continue
		}
		d := n.randomLatency(from, to) + n.randomLatency(to, from)
		n.mu.Unlock()
		if err := pause(ctx, d); err != nil {
			return nil, err
		}
		n.mu.Lock()
		l := n.listeners[addr]
		if l == nil || l.closed || !alive() {
			n.mu.Unlock()
			return nil, errRefused
		}
		c := n.connect(from, to, addr)
		select {
		case l.queue <- c.other:
			n.mu.Unlock()
			return c, nil
		default: // the queue is full, so the kernel drops the SYN
			n.mu.Unlock()
			c.Close()
			if err := pause(ctx, 100*time.Millisecond<<min(try, 4)); err != nil {
				return nil, err
			}
		}
	}
}

// connect returns the dialer's end of a new connection. The caller holds n.mu.
func (n *network) connect(from, to, addr string) *conn {
	n.lastConn++
	there := &half{n: n, from: from, to: to, changed: make(chan struct{})}
	back := &half{n: n, from: to, to: from, changed: make(chan struct{})}
	here := fmt.Sprintf("%s:%d", from, 30_000+n.lastConn)
	a := &conn{n: n, id: n.lastConn, local: from, remote: to, localAddr: here, remoteAddr: addr, in: back, out: there}
	b := &conn{n: n, id: n.lastConn, local: to, remote: from, localAddr: addr, remoteAddr: here, in: there, out: back}
	a.other, b.other = b, a
	n.conns[a] = struct{}{}
	return a
}

func pause(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

type listener struct {
	n      *network
	at     string
	queue  chan *conn
	closed bool // under n.mu
	done   chan struct{}
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.queue:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *listener) Close() error {
	l.n.mu.Lock()
	defer l.n.mu.Unlock()
	l.close()
	return nil
}

// close resets the connections in the queue. The caller holds n.mu.
func (l *listener) close() {
	if l.closed {
		return
	}
	l.closed = true
	delete(l.n.listeners, l.at)
	close(l.done)
	for {
		select {
		case c := <-l.queue:
			l.n.fail(c.other, errReset)
		default:
			return
		}
	}
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return address(l.at) }

type address string

func (a address) Network() string { return "tcp" }
func (a address) String() string  { return string(a) }
