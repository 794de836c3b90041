// Package catalog lets the limiter read a node's copy of the catalog. The node is a
// raftnode.Node, or the one of package rltest, which has no Raft.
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

func (c Adapter) Removed() bool                          { return c.Node.Removed() }
func (c Adapter) Current() bool                          { return c.Node.CatalogCurrent() }
func (c Adapter) Policy(name string) (*policy.Set, bool) { return c.Node.Catalog().Policy(name) }
func (c Adapter) Route(slot uint16) uint32               { return c.Node.Catalog().Route(slot) }
func (c Adapter) SlotMapVersion() uint64                 { return c.Node.Catalog().SlotMapVersion() }
