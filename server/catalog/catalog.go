// Package catalog lets the limiter read a node's copy of the catalog. The node is a
// raftnode.Node, or rltest's fake without Raft.
package catalog

import (
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/policy"
)

// Node holds a copy of the catalog.
type Node interface {
	Catalog() *catalogfsm.View
	CatalogCurrent() bool
	Removed() bool
}

// Adapter implements limiter.Catalog, which documents the methods.
type Adapter struct{ Node Node }

func (a Adapter) Removed() bool                          { return a.Node.Removed() }
func (a Adapter) Current() bool                          { return a.Node.CatalogCurrent() }
func (a Adapter) Policy(name string) (*policy.Set, bool) { return a.Node.Catalog().Policy(name) }
func (a Adapter) Route(slot uint16) uint32               { return a.Node.Catalog().Route(slot) }
func (a Adapter) SlotMapVersion() uint64                 { return a.Node.Catalog().SlotMapVersion() }
