package delivery

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/membucket"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// Part is the part of a batch that one shard decides in one log entry.
type Part struct {
	Destination
	SlotMapVersion uint64 // by which the shard was chosen
	Batch          *wire.Batch
	Sets           []*policy.Set

	Unknown *api.Problem // the last attempt that may have applied any of its operations
	// LostOp will tell what the shard has done with the first operation, if Unknown is set and the part has soft takes.
	LostOp membucket.LostOp

	setBytes int // bytes of its sets in a log entry
}

// Destination is what operations must have in common to travel together.
type Destination struct {
	Shard       uint32
	HasFallback bool // the policies' outage fallbacks decide if the shard can't
}

// Add appends op with its limits. It changes op.PolicyIndex from an index in refs to an index in part.Sets.
func (part *Part) Add(op *wire.Op, set *policy.Set, refs []wire.PolicyRef) {
	if !op.Kind.ActsOnHold() {
		ref := refs[op.PolicyIndex]
		op.PolicyIndex = slices.Index(part.Sets, set)
		if op.PolicyIndex < 0 {
			op.PolicyIndex = len(part.Sets)
			part.Sets = append(part.Sets, set)
			part.Batch.Policies = append(part.Batch.Policies, ref)
			part.setBytes += setSize(set)
		}
	}
	if op.Kind.MakesHold() {
		op.Hold.ID = op.Hold.ID.WithSlot(set.Slot(op.Key))
	}
	part.Batch.Add(*op)
}

// hasSoftTakes reports whether a soft bucket of this node may decide takes of the part in an outage.
func (part *Part) hasSoftTakes() bool {
	isSoft := func(s *policy.Set) bool { return s.Mode == wire.ModeSoft }
	return part.HasFallback && slices.ContainsFunc(part.Sets, isSoft)
}

// Bytes returns the size of what has been added.
func (part *Part) Bytes() int { return len(part.Batch.Ops) + part.setBytes }

// EntrySize returns how many bytes a batch needs in a log entry of its own.
func EntrySize(b *wire.Batch, sets []*policy.Set) int {
	size := len(b.Ops) + wire.EntryOverhead
	for _, s := range sets {
		size += setSize(s)
	}
	return size
}

// setSize returns how many bytes a set needs in a log entry.
func setSize(s *policy.Set) int { return len(s.Encoded) + wire.SetOverhead }

// needsSpent reports whether b has a kind of operation that can have to wait for [Config.CollectSpent].
func needsSpent(b *wire.Batch) bool {
	return b.Has(wire.Refund) || b.Has(wire.Reset) || b.Has(wire.SetUsed)
}
