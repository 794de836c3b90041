package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"time"
)

// loopback is the network for machines without namespaces. Each site has an address of 127.0.0.0/8. A
// link is cut while a certain file exists: then the sender holds its data back. New connections still open,
// but nothing arrives.
//
// It needs a system where all of 127.0.0.0/8 is local, such as Linux.
type loopback struct {
	dir    string // with the files of all links
	prefix string // of addresses
}

const (
	linksEnv = "RLSTORE_FAULTS_LINKS" // dir
	hostEnv  = "RLSTORE_FAULTS_HOST"  // the process's own address
)

var loopbacks atomic.Int64

func newLoopback(sites int) (network, error) {
	dir, err := os.MkdirTemp("", "rlstore-links-")
	if err != nil {
		return nil, err
	}
	pid, run := os.Getpid(), loopbacks.Add(1)
	n := &loopback{dir: dir, prefix: fmt.Sprintf("127.%d.%d.", 1+(pid+int(run))%254, 1+pid/254%254)}
	l, err := net.Listen("tcp", net.JoinHostPort(n.host(sites), "0"))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("this machine supports neither network namespaces nor all of 127.0.0.0/8: %w",
			err), n.close())
	}
	return n, l.Close()
}

func (n *loopback) host(site int) string {
	if site == callers {
		return n.prefix + "200"
	}
	return n.prefix + strconv.Itoa(site)
}

func (n *loopback) command(site int, name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	cmd.Env = []string{linksEnv + "=" + n.dir, hostEnv + "=" + n.host(site)}
	return cmd
}

// dial uses an address that no fault affects.
func (n *loopback) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(n.prefix + "250")}}
	return d.DialContext(ctx, network, addr)
}

func (n *loopback) setLink(from, to int, open bool) error {
	file := linkFile(n.dir, n.host(from), n.host(to))
	if open {
		return os.Remove(file)
	}
	return os.WriteFile(file, nil, 0o600)
}

func (n *loopback) setSlow(site int, slow bool) error {
	file := linkFile(n.dir, n.host(site), "slow")
	if !slow {
		return os.Remove(file)
	}
	return os.WriteFile(file, nil, 0o600)
}

func (n *loopback) close() error  { return os.RemoveAll(n.dir) }
func (n *loopback) about() string { return "loopback, " + n.prefix + "0/24" }

func linkFile(dir, from, to string) string { return filepath.Join(dir, from+"-"+to) }

// endpoint makes the connections of a process. It is nil if the network is not a loopback.
type endpoint struct{ dir, host string }

// ownEndpoint returns the endpoint for this process.
func ownEndpoint() *endpoint {
	if dir := os.Getenv(linksEnv); dir != "" {
		return &endpoint{dir, os.Getenv(hostEnv)}
	}
	return nil
}

// dial connects from the process's own address, which identifies the link.
func (e *endpoint) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	var d net.Dialer
	if e == nil {
		return d.DialContext(ctx, network, addr)
	}
	d.LocalAddr = &net.TCPAddr{IP: net.ParseIP(e.host)}
	conn, err := d.DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return e.end(conn), nil
}

// listen is like net.Listen.
func (e *endpoint) listen(addr string) (net.Listener, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil || e == nil {
		return l, err
	}
	return endpointListener{l, e}, nil
}

type endpointListener struct {
	net.Listener
	ends *endpoint
}

func (l endpointListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.ends.end(conn), nil
}

func (e *endpoint) end(conn net.Conn) net.Conn {
	host, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
	return &linkedConn{
		Conn: conn, cut: linkFile(e.dir, e.host, host), slow: linkFile(e.dir, e.host, "slow"), closed: make(chan struct{}),
	}
}

// linkedConn sends nothing while its link is cut. Writers wait, as if the send buffer was full.
type linkedConn struct {
	net.Conn
	cut, slow string // files that exist while the link is cut or slow
	isClosed  atomic.Bool
	closed    chan struct{}
	deadline  atomic.Int64 // of writes, in Unix nanoseconds; 0 means none
}

func (c *linkedConn) SetDeadline(t time.Time) error {
	c.noteDeadline(t)
	return c.Conn.SetDeadline(t)
}

func (c *linkedConn) SetWriteDeadline(t time.Time) error {
	c.noteDeadline(t)
	return c.Conn.SetWriteDeadline(t)
}

func (c *linkedConn) noteDeadline(t time.Time) {
	if t.IsZero() {
		c.deadline.Store(0)
		return
	}
	c.deadline.Store(t.UnixNano())
}

func (c *linkedConn) Close() error {
	if !c.isClosed.Swap(true) {
		close(c.closed)
	}
	return c.Conn.Close()
}

func (c *linkedConn) Write(b []byte) (int, error) {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	pay := time.Now()
	if exists(c.slow) {
		pay = pay.Add(time.Duration(len(b)) * time.Second / slowLink)
	}
	for exists(c.cut) || time.Now().Before(pay) {
		select {
		case <-c.closed:
			return 0, net.ErrClosed
		case <-tick.C:
		}
		if d := c.deadline.Load(); d != 0 && time.Now().UnixNano() > d {
			return 0, os.ErrDeadlineExceeded
		}
	}
	return c.Conn.Write(b)
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}
