package raftnode

import (
	"context"

	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
)

// onDisconnect runs after a connection from a peer has closed. If its port also refuses new ones, the peer's process has
// ended, and the groups that it led need not wait to see whether it is only slow.
func (n *Node) onDisconnect(ctx context.Context, memberID string) {
	id := member.ID(memberID)
	m, ok := n.peers.Member(id)
	if !ok || id == n.self.ID || !mesh.PortRefuses(ctx, n.cfg.Dial, m.Raft) {
		return
	}
	n.peers.MarkDown(id)
	for _, g := range n.groups.All() {
		g.Replica.NoteExit(id)
	}
}
