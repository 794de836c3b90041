package sim

import (
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"time"
)

// conn is one end of a connection.
type conn struct {
	n                     *network
	id                    int    // increases with each connection
	local, remote         string // hosts
	localAddr, remoteAddr string
	in, out               *half
	other                 *conn

	// n.mu guards these.
	shut                        bool
	readDeadline, writeDeadline time.Time
}

// half is one direction of a connection. n.mu guards it.
type half struct {
	n        *network
	from, to string

	segments  []segment     // on their way, in order
	bytes     int           // in segments and arrived
	arrived   []byte        // but not read yet
	last      time.Time     // when the last segment will arrive
	timer     *time.Timer   // of the first segment
	eof       bool          // everything has arrived
	closed    bool          // by the sender
	isDropped bool          // by a firewall, until the connection breaks
	err       error         // if the connection is broken, for both ends
	changed   chan struct{} // closed and replaced after each change
}

type segment struct {
	data []byte // nil means the end
	at   time.Time
}

// signal wakes everyone who waits for a change.
func (h *half) signal() {
	close(h.changed)
	h.changed = make(chan struct{})
}

func (h *half) send(data []byte) {
	if mtu := h.n.link(h.from, h.to).mtu; mtu > 0 && len(data) > mtu {
		h.isDropped = true
	}
	at := h.n.link(h.from, h.to).transmit(len(data)).Add(h.n.randomLatency(h.from, h.to))
	if at.Before(h.last) {
		at = h.last
	}
	h.last = at
	h.segments = append(h.segments, segment{data, at})
	h.bytes += len(data)
	if len(h.segments) == 1 {
		h.schedule()
	}
}

// schedule sets the timer for the first segment.
func (h *half) schedule() {
	if len(h.segments) == 0 || h.err != nil {
		return
	}
	h.timer = time.AfterFunc(time.Until(h.segments[0].at), func() {
		h.n.mu.Lock()
		defer h.n.mu.Unlock()
		h.arrive()
	})
}

// arrive delivers the segments that are due. While the link is cut, it does nothing; see resume.
func (h *half) arrive() {
	if h.err != nil || h.isDropped || h.n.link(h.from, h.to).cut {
		return
	}
	for _, host := range []string{h.from, h.to} {
		if h.n.isPaused(host) {
			h.n.whenAwake(host, func() { h.resume(0) })
			return
		}
	}
	now := time.Now()
	i := 0
	for ; i < len(h.segments) && !h.segments[i].at.After(now); i++ {
		if s := h.segments[i]; s.data == nil {
			h.eof = true
		} else {
			h.arrived = append(h.arrived, s.data...)
		}
	}
	if i > 0 {
		h.segments = append(h.segments[:0:0], h.segments[i:]...)
		h.signal()
	}
	h.schedule()
}

// resume delivers what a cut has held back, after d.
func (h *half) resume(d time.Duration) {
	if h.timer != nil {
		h.timer.Stop()
	}
	at := time.Now().Add(d)
	for i := range h.segments {
		if h.segments[i].at.Before(at) {
			h.segments[i].at = at
		}
	}
	if h.last.Before(at) {
		h.last = at
	}
	h.schedule()
}

// lose drops the end of the data that has not arrived.
func (h *half) lose(rng *rand.Rand) {
	if len(h.segments) == 0 {
		return
	}
	keep := rng.IntN(len(h.segments) + 1)
	if keep < len(h.segments) {
		if d := h.segments[keep].data; len(d) > 1 {
			h.segments[keep].data = d[:rng.IntN(len(d))]
			if len(h.segments[keep].data) > 0 {
				keep++
			}
		}
	}
	h.segments = h.segments[:keep]
}

// fail breaks this direction. The reader gets what has arrived, and then err.
func (h *half) fail(err error) {
	if h.err != nil {
		return
	}
	h.err = err
	h.segments = nil
	if h.timer != nil {
		h.timer.Stop()
	}
	h.signal()
}

// wait waits for a change of h or for the deadline. It unlocks n.mu while it waits.
func (h *half) wait(deadline time.Time) {
	changed := h.changed
	var expired <-chan time.Time
	if !deadline.IsZero() {
		t := time.NewTimer(time.Until(deadline))
		defer t.Stop()
		expired = t.C
	}
	h.n.mu.Unlock()
	select {
	case <-changed:
	case <-expired:
	}
	h.n.mu.Lock()
}

func hasPassed(deadline time.Time) bool { return !deadline.IsZero() && !time.Now().Before(deadline) }

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	for {
		switch {
		case c.shut:
			return 0, net.ErrClosed
		case hasPassed(c.readDeadline):
			return 0, os.ErrDeadlineExceeded
		case len(c.in.arrived) > 0:
			n := copy(b, c.in.arrived)
			c.in.arrived = c.in.arrived[n:]
			c.in.bytes -= n
			c.in.signal()
			return n, nil
		case c.in.eof:
			return 0, io.EOF
		case c.in.err != nil:
			return 0, &net.OpError{Op: "read", Net: "tcp", Err: c.in.err}
		case len(b) == 0:
			return 0, nil
		}
		c.in.wait(c.readDeadline)
	}
}

// Write implements net.Conn.
func (c *conn) Write(b []byte) (n int, err error) {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	for {
		switch {
		case c.shut:
			return n, net.ErrClosed
		case c.out.err != nil:
			return n, &net.OpError{Op: "write", Net: "tcp", Err: c.out.err}
		case hasPassed(c.writeDeadline):
			return n, os.ErrDeadlineExceeded
		case n == len(b):
			return n, nil
		case !c.out.closed && c.out.bytes < window:
			k := min(len(b)-n, window-c.out.bytes, 64<<10)
			c.out.send(append([]byte(nil), b[n:n+k]...))
			n += k
			continue
		}
		c.out.wait(c.writeDeadline)
	}
}

// CloseWrite behaves like [net.TCPConn.CloseWrite].
func (c *conn) CloseWrite() error {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	c.finish()
	return nil
}

func (c *conn) finish() {
	if !c.out.closed && c.out.err == nil {
		c.out.closed = true
		c.out.send(nil)
	}
}

// Close implements net.Conn. What was written still arrives.
func (c *conn) Close() error {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	if c.shut {
		return nil
	}
	c.shut = true
	c.finish()
	c.in.signal()
	c.out.signal()
	in := c.in
	time.AfterFunc(c.n.randomLatency(c.local, c.remote), func() {
		c.n.mu.Lock()
		defer c.n.mu.Unlock()
		c.n.whenAwake(c.local, func() { in.fail(errReset) })
	})
	if c.other.shut {
		delete(c.n.conns, c)
		delete(c.n.conns, c.other)
	}
	return nil
}

// LocalAddr implements net.Conn.
func (c *conn) LocalAddr() net.Addr { return address(c.localAddr) }

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return address(c.remoteAddr) }

// SetDeadline implements net.Conn.
func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// SetReadDeadline implements net.Conn.
func (c *conn) SetReadDeadline(t time.Time) error {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	c.readDeadline = t
	c.in.signal()
	return nil
}

// SetWriteDeadline implements net.Conn.
func (c *conn) SetWriteDeadline(t time.Time) error {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	c.writeDeadline = t
	c.out.signal()
	return nil
}
