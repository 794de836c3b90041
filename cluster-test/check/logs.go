package check

import (
	"bytes"
	"cmp"
	"slices"
)

// Entry is a command that a node applied.
type Entry struct {
	Group uint32 // the shard, or 0 for the catalog
	Index uint64
	Term  uint64
	Data  []byte // documented in package fsm
	// Afresh says that the process has deleted its replica of the group since its previous entry.
	Afresh bool
}

// Replica is what one process of a node applied, in this order.
type Replica struct {
	Node    string
	Entries []Entry
}

// Logs merges what the replicas applied. It returns the log of each group, sorted by index.
func Logs(replicas []*Replica) map[uint32][]Entry {
	logs := map[uint32][]Entry{}
	for _, r := range replicas {
		for _, e := range r.Entries {
			logs[e.Group] = append(logs[e.Group], e)
		}
	}
	for group, log := range logs {
		slices.SortStableFunc(log, func(a, b Entry) int { return cmp.Compare(a.Index, b.Index) })
		logs[group] = slices.CompactFunc(log, func(a, b Entry) bool { return a.Index == b.Index })
	}
	return logs
}

// checkReplicas checks that all replicas applied the same entries, in order.
func (c *checker) checkReplicas() {
	type seen struct {
		Entry
		node string
	}
	firsts := map[position]seen{}
	for _, r := range c.Replicas {
		last := map[uint32]uint64{} // index by group
		for _, e := range r.Entries {
			if e.Index <= last[e.Group] && !e.Afresh {
				c.add(IndexesGoBack, "node %s applied index %d of group %d after index %d",
					r.Node, e.Index, e.Group, last[e.Group])
			}
			last[e.Group] = e.Index
			at := position{shard: e.Group, index: e.Index}
			if first, ok := firsts[at]; !ok {
				firsts[at] = seen{e, r.Node}
			} else if first.Term != e.Term || !bytes.Equal(first.Data, e.Data) {
				c.add(ReplicasDiffer, "index %d of group %d has %d bytes of term %d on %s, and %d of term %d on %s",
					e.Index, e.Group, len(first.Data), first.Term, first.node, len(e.Data), e.Term, r.Node)
			}
		}
	}
	for group, log := range Logs(c.Replicas) {
		for i, e := range log[1:] {
			if before := log[i]; e.Term < before.Term {
				c.add(TermsGoBack, "index %d of group %d has term %d, and index %d before it term %d",
					e.Index, group, e.Term, before.Index, before.Term)
			}
		}
	}
}
