package main

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"sync"
)

// callers is the site of the callers. Nodes have the sites from 1.
const callers = 0

// network connects the processes of a run. A site is like a machine: it has its own address. Links can be cut in each
// direction, but the runner always reaches every site.
type network interface {
	// host returns the address of a site.
	host(site int) string
	// command is like exec.Command, for a process in a site.
	command(site int, name string, args ...string) *exec.Cmd
	// dial connects the runner to an address.
	dial(ctx context.Context, network, addr string) (net.Conn, error)
	// setLink opens or cuts the link from one site to another.
	setLink(from, to int, open bool) error
	// setSlow limits what a site can send to slowLink.
	setSlow(site int, slow bool) error
	close() error
	// about describes the network for the report.
	about() string
}

// slowLink is the speed of a slow link in bytes per second. It is enough for heartbeats, but not for
// the callers' requests.
const slowLink = 24 << 10

type link struct{ from, to int }

// links counts how many faults cut each link, because faults can overlap.
type links struct {
	net network
	mu  sync.Mutex
	cut map[link]int
}

func newLinks(n network) *links { return &links{net: n, cut: map[link]int{}} }

// sever cuts links until mend is called.
func (l *links) sever(which []link) (mend func() error, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, k := range which {
		l.cut[k]++
		if l.cut[k] == 1 {
			if err := l.net.setLink(k.from, k.to, false); err != nil {
				return nil, fmt.Errorf("cut the link from %d to %d, after %v: %w", k.from, k.to, which[:i], err)
			}
		}
	}
	return func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, k := range which {
			l.cut[k]--
			if l.cut[k] == 0 {
				if err := l.net.setLink(k.from, k.to, true); err != nil {
					return fmt.Errorf("restore the link from %d to %d: %w", k.from, k.to, err)
				}
			}
		}
		return nil
	}, nil
}

// between returns the links from all sites of a to all sites of b.
func between(a, b []int) (list []link) {
	for _, from := range a {
		for _, to := range b {
			if from != to {
				list = append(list, link{from, to})
			}
		}
	}
	return list
}

// bothWays returns the links in both directions.
func bothWays(a, b []int) []link { return append(between(a, b), between(b, a)...) }
