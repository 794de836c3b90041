package transport

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"time"
)

// dialer opens connections. If a name has several addresses, it can prefer another one than before.
type dialer struct {
	net.Dialer
	lookup func(ctx context.Context, host string) ([]string, error)

	turn   atomic.Uint32 // which address comes first; while it is 0, the system chooses
	isUsed atomic.Bool   // a connection was tried in this turn
}

func newDialer() *dialer {
	return &dialer{
		Dialer: net.Dialer{Timeout: AttemptTimeout, KeepAlive: 15 * time.Second},
		lookup: net.DefaultResolver.LookupHost,
	}
}

// moveOn prefers the next address. Many requests may fail at once, so it never skips one that it hasn't tried.
func (d *dialer) moveOn() {
	if d.isUsed.Swap(false) {
		d.turn.Add(1)
	}
}

func (d *dialer) dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	d.isUsed.Store(true)
	turn := d.turn.Load()
	host, port, err := net.SplitHostPort(address)
	if err != nil || turn == 0 {
		return d.DialContext(ctx, network, address)
	}
	ips, err := d.lookup(ctx, host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	slices.Sort(ips) // name servers shuffle them
	first := int(turn % uint32(len(ips)))
	for _, ip := range slices.Concat(ips[first:], ips[:first]) {
		if conn, err = d.DialContext(ctx, network, net.JoinHostPort(ip, port)); err == nil {
			break
		}
	}
	return conn, err
}
