package transport

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/internal/util/lookup"
)

// maxUsualTime limits how much one slow connection delays the next one's search for another address.
const maxUsualTime = 500 * time.Millisecond

// dialer opens connections. If a name has several addresses, it hands out a connection only after the other side has
// answered on it, because the kernel of a frozen node still accepts connections. So a dead address gets no request.
type dialer struct {
	net.Dialer
	tls       *tls.Config
	rootCAs   func() *x509.CertPool // if set, it replaces those in tls
	names     *lookup.Names
	headStart time.Duration // of an address before the next one is tried too, beyond the time that the winner took

	usesSOCKS  atomic.Bool   // such a proxy would not understand a ping
	generation atomic.Uint32 // counts the calls of moveOn
	winners    sync.Map      // "host:port" to winner
}

// winner is the address of a name that has answered last. New connections try it first.
type winner struct {
	ip         string
	took       time.Duration // to connect and to answer
	generation uint32        // when the connection began
}

type proxyFunc = func(*http.Request) (*url.URL, error)

func newDialer(t *tls.Config) *dialer {
	return &dialer{
		Dialer:    net.Dialer{KeepAlive: 15 * time.Second},
		tls:       cmp.Or(t, new(tls.Config)),
		names:     lookup.System,
		headStart: LateAfter,
	}
}

// withoutHTTP2 returns a copy that doesn't offer h2, which this client doesn't speak. net/http adds it to a shared
// config, and a gateway would choose it.
func withoutHTTP2(shared *tls.Config) *tls.Config {
	config := shared.Clone()
	config.NextProtos = slices.DeleteFunc(slices.Clone(config.NextProtos), func(p string) bool { return p == "h2" })
	return config
}

// moveOn prefers the address after the winner. Many requests may fail at once, so a second call skips no further one.
func (d *dialer) moveOn() { d.generation.Add(1) }

// proxy returns the proxy that choose has for a request. It is called before each new connection.
func (d *dialer) proxy(choose proxyFunc) proxyFunc {
	return func(r *http.Request) (*url.URL, error) {
		u, err := choose(r)
		if u != nil && strings.HasPrefix(u.Scheme, "socks") {
			d.usesSOCKS.Store(true)
		}
		return u, err
	}
}

func (d *dialer) dial(ctx context.Context, _, address string) (net.Conn, error) {
	return d.connect(ctx, address, false)
}

func (d *dialer) dialTLS(ctx context.Context, _, address string) (net.Conn, error) {
	return d.connect(ctx, address, true)
}

func (d *dialer) connect(ctx context.Context, address string, useTLS bool) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*AttemptTimeout) // one to connect, and one to answer
	defer cancel()
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	return d.names.Connect(ctx, host, func(ctx context.Context, ips []string) (net.Conn, error) {
		return d.race(ctx, address, ips, func(ctx context.Context, ip string) (net.Conn, error) {
			target := net.JoinHostPort(ip, port)
			switch {
			case useTLS: // the handshake is an answer
				config := withoutHTTP2(d.tls)
				if d.rootCAs != nil {
					config.RootCAs = d.rootCAs()
				}
				config.ServerName = cmp.Or(config.ServerName, host)
				return (&tls.Dialer{NetDialer: &d.Dialer, Config: config}).DialContext(ctx, "tcp", target)
			case len(ips) > 1 && !d.usesSOCKS.Load():
				return d.dialAndPing(ctx, target, address)
			}
			return d.DialContext(ctx, "tcp", target)
		})
	})
}

// race returns the first connection that opens, and remembers its address.
func (d *dialer) race(ctx context.Context, address string, ips []string, open lookup.OpenFunc) (net.Conn, error) {
	generation := d.generation.Load()
	ips, patience := d.plan(address, ips)
	first, err := lookup.Race(ctx, ips, patience, open)
	if err != nil {
		return nil, err
	}
	d.winners.Store(address, winner{first.IP, first.Took, generation})
	return first.Conn, nil
}

// plan returns the order in which to try a name's addresses, and how long to wait before each next one.
func (d *dialer) plan(address string, ips []string) (ordered []string, patience time.Duration) {
	stored, _ := d.winners.Load(address)
	last, ok := stored.(winner)
	if !ok {
		return ips, d.headStart
	}
	ips = slices.Sorted(slices.Values(ips)) // name servers shuffle them
	first, found := slices.BinarySearch(ips, last.ip)
	if found && last.generation != d.generation.Load() {
		first++
	}
	return slices.Concat(ips[first:], ips[:first]), d.headStart + min(last.took, maxUsualTime)
}

// dialAndPing returns a connection to target, after any answer to HTTP's request that does nothing.
func (d *dialer) dialAndPing(ctx context.Context, target, host string) (net.Conn, error) {
	conn, err := d.DialContext(ctx, "tcp", target)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	fmt.Fprintf(conn, "OPTIONS * HTTP/1.1\r\nHost: %s\r\n\r\n", host) // if this fails, so does the read
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if !stop() {
		return nil, ctx.Err()
	}
	if err == nil && !resp.Close && resp.ContentLength == 0 {
		return conn, nil
	}
	conn.Close()
	if err != nil {
		return nil, err
	}
	return d.DialContext(ctx, "tcp", target) // a proxy has answered with an error page
}
