package discover

import (
	"errors"
	"net"
	"net/url"
	"slices"
	"sync"
	"syscall"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/health"
)

// IsRedacted reports whether the response was reduced to addresses because the token isn't allowed to see more. A
// full response includes at least the version of the node that sent it.
func IsRedacted(c *api.Cluster) bool {
	return !slices.ContainsFunc(c.Nodes, func(n api.ClusterNode) bool { return n.Version != "" })
}

// MarkStopped marks nodes that refuse connections as unreachable, and their shards as leaderless. The cluster
// itself takes 3 s to notice that a node has stopped.
func MarkStopped(c *api.Cluster) {
	nodes := slices.Clone(c.Nodes)
	var dials sync.WaitGroup
	for i := range nodes {
		n := &nodes[i]
		if u, err := url.Parse(n.HTTP); err == nil && n.Reachable {
			dials.Go(func() {
				conn, err := net.DialTimeout("tcp", u.Host, stragglerWait)
				if err == nil {
					conn.Close()
				}
				n.Reachable = !errors.Is(err, syscall.ECONNREFUSED)
			})
		}
	}
	dials.Wait()
	if slices.ContainsFunc(nodes, func(n api.ClusterNode) bool { return n.ID == c.NodeID && !n.Reachable }) {
		return // that node has just responded, so a tunnel or a firewall is in the way
	}
	c.Nodes = nodes
	for i := range c.Shards {
		if s := &c.Shards[i]; s.Leader != nil && !health.Reachable(c, *s.Leader) {
			s.Leader = nil
		}
	}
}
