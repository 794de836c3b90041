package certs

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
)

// Dialer connects to an address.
type Dialer = func(ctx context.Context, addr string) (net.Conn, error)

// Dial adds TLS to a dialer. With migrate, it falls back to plaintext if the other side does not
// speak TLS yet.
func Dial(dial Dialer, conf *tls.Config, migrate bool) Dialer {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		plain, err := dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		conn := tls.Client(plain, conf)
		err = conn.HandshakeContext(ctx)
		if err == nil {
			return conn, nil
		}
		plain.Close()
		if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); migrate && !untrusted {
			return dial(ctx, addr)
		}
		return nil, fmt.Errorf("cannot connect to the node at %s with TLS: %w", addr, err)
	}
}

// Listen adds TLS to a listener. With migrate, it also accepts plaintext connections.
func Listen(l net.Listener, conf *tls.Config, migrate bool) net.Listener {
	if migrate {
		return &sniffingListener{l, conf}
	}
	return tls.NewListener(l, conf)
}

type sniffingListener struct {
	net.Listener
	tls *tls.Config
}

func (l *sniffingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &sniffingConn{Conn: c, choose: sync.OnceValue(func() net.Conn { return sniff(c, l.tls) })}, nil
}

// sniffingConn is an accepted connection that may be TLS or plaintext. Its first byte decides. Clients
// send first in both protocols, so there is a read before any write.
type sniffingConn struct {
	net.Conn // the plaintext connection
	choose   func() net.Conn
}

func (c *sniffingConn) Read(b []byte) (int, error)  { return c.choose().Read(b) }
func (c *sniffingConn) Write(b []byte) (int, error) { return c.choose().Write(b) }

// NetConn is like [tls.Conn.NetConn]. The limit of connections needs it to find the idle ones.
func (c *sniffingConn) NetConn() net.Conn { return c.Conn }

// tlsHandshake is the first byte of a TLS connection. Neither HTTP nor the protocol between nodes
// begins with it.
const tlsHandshake = 0x16

// sniff waits for the first byte, and returns the TLS or plaintext connection to use. If that byte doesn't
// arrive, the next read of c fails, too.
func sniff(c net.Conn, conf *tls.Config) net.Conn {
	first := make([]byte, 1)
	n, _ := io.ReadFull(c, first)
	c = replay(c, first[:n])
	if first[0] == tlsHandshake {
		return tls.Server(c, conf)
	}
	return c
}

// replay returns a connection that first returns bytes that were already read from c.
func replay(c net.Conn, first []byte) net.Conn {
	return &replayConn{c, io.MultiReader(bytes.NewReader(first), c)}
}

type replayConn struct {
	net.Conn
	all io.Reader
}

func (c *replayConn) Read(b []byte) (int, error) { return c.all.Read(b) }
