package bootstrap

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"syscall"

	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/peers"
)

// Doubt returns why a cluster may exist already, as far as this node's --join shows, or "" if none does. No cluster
// starts while one of its founders has a doubt, because each cluster would grant the whole of every limit.
func (b *Bootstrap) Doubt() string {
	if b.nodeFile.Get().ClusterID != "" {
		return ""
	}
	if doubt := b.doubt.Load(); doubt != nil {
		return *doubt
	}
	return "it has not tried its --join addresses yet"
}

// doubtAfter returns the [Bootstrap.Doubt] that follows from a result of discover.
func (b *Bootstrap) doubtAfter(answers []peers.Status, failures map[string]error) string {
	if i := slices.IndexFunc(answers, func(s peers.Status) bool { return s.ClusterID != "" }); i >= 0 {
		return fmt.Sprintf("it has found a cluster at %s; add that address to --join", answers[i].Raft)
	}
	// A node that waits for no other founder lists an address only to join it, even if its node is stopped.
	needsAll := b.cfg.Expect <= 1
	var list []string
	for _, addr := range slices.Sorted(maps.Keys(failures)) {
		if slices.Contains(b.cfg.Join, addr) && (needsAll || !provesNoNode(failures[addr])) {
			list = append(list, fmt.Sprintf("%s (%v)", addr, mesh.Cause(failures[addr])))
		}
	}
	if list == nil {
		return ""
	}
	return "it can't reach " + strings.Join(list, ", ") + ", where a cluster may be running. " +
		"Make each address reachable, or remove it from --join if its node is gone for good"
}

// provesNoNode reports whether a call's error shows that no node runs at the address: the machine refuses the
// connection, or DNS says that the name doesn't exist. Any other error can hide one, such as a timeout, no route,
// a DNS server that fails, or a failed handshake.
func provesNoNode(err error) bool {
	if dns, ok := errors.AsType[*net.DNSError](err); ok {
		return dns.IsNotFound
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

// doubtError says that a founder has a [Bootstrap.Doubt].
func doubtError(name, doubt string) error {
	return fmt.Errorf("node %s won't start a new cluster, because %s", name, doubt)
}
