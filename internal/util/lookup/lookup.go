// Package lookup resolves host names for the nodes and the client. To minimize their dependence on DNS, a lookup
// continues after its caller has given up, and a name's last known addresses are used until newer ones arrive.
package lookup

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// These say how long a caller waits for an answer, if there is an earlier one. A node's handshake shows that an
	// address is outdated. A client would stay with an old load balancer, so it gives a distant name server time.
	peerPatience   = 50 * time.Millisecond
	clientPatience = 250 * time.Millisecond
	// askAgainAfter is how long callers share a look-up. Its packet may be lost, and resolvers wait for five seconds.
	askAgainAfter = time.Second
)

// These use this machine's resolver.
var (
	System = New(resolveByDefault).withPatience(clientPatience)
	Peers  = New(resolveByDefault) // for a node's calls to the others
)

// resolveByDefault reads the variable each time, because a program's main may replace it.
func resolveByDefault(ctx context.Context, host string) ([]string, error) {
	return net.DefaultResolver.LookupHost(ctx, host)
}

// Names remembers the addresses of names. It is safe for concurrent use.
type Names struct {
	resolve  func(ctx context.Context, host string) ([]string, error)
	patience time.Duration

	mu      sync.Mutex
	last    map[string][]string
	pending map[string]*answer
}

// answer is the next one for a name, from whichever look-up ends first.
type answer struct {
	askedAt time.Time
	done    chan struct{}
	ips     []string // valid after done; the last ones if the name server has failed
	err     error
}

// New returns names that resolve looks up. That must end by itself.
func New(resolve func(ctx context.Context, host string) ([]string, error)) *Names {
	return &Names{resolve: resolve, patience: peerPatience, last: map[string][]string{}, pending: map[string]*answer{}}
}

func (n *Names) withPatience(d time.Duration) *Names {
	n.patience = d
	return n
}

// Host returns the addresses of a name. The caller must not change them.
func (n *Names) Host(ctx context.Context, host string) ([]string, error) {
	ips, _, err := n.await(ctx, host)
	return ips, err
}

// Connect calls connect with the addresses of a name. If those are old, and different ones arrive meanwhile, it starts
// over with them.
func (n *Names) Connect(ctx context.Context, host string,
	connect func(ctx context.Context, ips []string) (net.Conn, error)) (net.Conn, error) {
	ips, next, err := n.await(ctx, host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	if next == nil {
		return connect(ctx, ips)
	}
	attempt, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		select {
		case <-next.done:
			if next.err == nil && slices.ContainsFunc(next.ips, func(ip string) bool { return !slices.Contains(ips, ip) }) {
				cancel(errMoved)
			}
		case <-attempt.Done():
		}
	}()
	conn, err := connect(attempt, ips)
	if err != nil && context.Cause(attempt) == errMoved {
		return connect(ctx, next.ips)
	}
	return conn, err
}

var errMoved = errors.New("the name has a new address")

// Explain returns an error about the name if it has no addresses yet, which is then why timeout has happened.
// Otherwise, it returns timeout.
func (n *Names) Explain(host string, timeout error) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.last[host] != nil || n.pending[host] == nil {
		return timeout
	}
	return &net.DNSError{Name: host, Err: "no name server has answered", IsTimeout: true, UnwrapErr: timeout}
}

// await returns the addresses of a name. If they are old ones, it also returns the answer that will replace them.
func (n *Names) await(ctx context.Context, host string) ([]string, *answer, error) {
	if _, err := netip.ParseAddr(host); err == nil || host == "" { // no host means this machine
		return []string{host}, nil, nil
	}
	last, next := n.ask(host)
	var late <-chan time.Time
	if last != nil {
		late = time.After(n.patience)
	}
	select {
	case <-next.done:
		return next.ips, nil, next.err
	case <-late:
		return last, next, nil
	case <-ctx.Done():
		return nil, nil, n.Explain(host, ctx.Err())
	}
}

// ask starts a look-up, unless one has only just begun.
func (n *Names) ask(host string) (last []string, next *answer) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.pending[host] == nil {
		n.pending[host] = &answer{done: make(chan struct{})}
	}
	next = n.pending[host]
	if time.Since(next.askedAt) >= askAgainAfter {
		next.askedAt = time.Now()
		go func() {
			ips, err := n.resolve(context.Background(), host)
			n.record(host, ips, err)
		}()
	}
	return n.last[host], next
}

func (n *Names) record(host string, ips []string, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch dns, _ := errors.AsType[*net.DNSError](err); {
	case err == nil:
		n.last[host] = ips
	case dns != nil && dns.IsNotFound:
		delete(n.last, host)
	case n.last[host] != nil:
		ips, err = n.last[host], nil
	}
	if next := n.pending[host]; next != nil {
		delete(n.pending, host)
		next.ips, next.err = ips, err
		close(next.done)
	}
}
