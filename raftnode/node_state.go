package raftnode

import (
	"sync/atomic"

	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/raftnode/clustertime"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/peers"
)

// nodeState is what this node knows about its cluster. The node and its groups share it.
type nodeState struct {
	cfg      Config
	self     Member // this node
	identity *disk.IdentityFile
	peers    *peers.Book
	steady   *clustertime.Steady
	catalog  *catalogfsm.Machine
	opened   atomic.Pointer[groups] // never nil; replaced once, by openGroups
}

// groups returns this node's groups.
func (s *nodeState) groups() *groups { return s.opened.Load() }

// isRemoved reports whether the cluster has removed a node.
func (s *nodeState) isRemoved(id member.ID) bool { return s.catalog.View().IsRemoved(string(id)) }
