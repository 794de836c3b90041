package retries

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// A fork gives each answer to the side that a retry will reach; see docs/decisions/0034.
//
//	a request id              the side of its key. In an atomic batch, also that of the batch's first key
//	a reply                   the side of its batch's first key
//	the rest of a session     each side whose keys it may have used, so that none applies one of its batches again;
//	                          see closed.go if there are many
//	a node's session          the parent, because a node repeats nothing in another shard
//
// Answers from before format 5 don't know their slots, so both sides keep them until they expire.

// Side is the parent or the child of a fork.
type Side struct {
	owns    func(slot uint16) bool
	regions regions
}

// NewSide returns the side that owns some slots after the fork.
func NewSide(owns func(slot uint16) bool) Side {
	side := Side{owns: owns}
	for slot := range uint16(api.Slots) {
		if owns(slot) {
			side.regions |= regionOf(slot)
		}
	}
	return side
}

// anySlot replaces the slot of an answer from before format 5.
const anySlot = api.Slots

// regions is a set of slots, rounded up to 64 ranges of equal size. It has a bit for each.
type regions uint64

const allRegions = ^regions(0)

func regionOf(slot uint16) regions { return 1 << (slot / (api.Slots / 64)) }

// Keys says where the keys of a batch are. The zero value has none.
type Keys struct {
	first   uint16 // the slot of the first key
	regions regions
}

// Add adds the slot of the next operation.
func (k *Keys) Add(slot uint16) {
	if k.regions == 0 {
		k.first = slot
	}
	k.regions |= regionOf(slot)
}

// Divide moves or copies sessions and their replies to the empty store of a child.
func (ss *Sessions) Divide(to *Sessions, parent, child Side, format uint8) {
	all := ss.Capture()
	for ss.byUse.Len() > 0 {
		ss.remove(ss.byUse.Front())
	}
	for _, s := range all {
		if formats.DividedAnswers.In(format) && wire.IsNodeSession(s.id) {
			ss.add(s)
			continue
		}
		ss.addPart(s, parent, func(slot uint16) bool { return !child.owns(slot) })
		to.addPart(s, child, child.owns)
	}
	for _, c := range ss.closed {
		to.addClosed(c)
	}
	if formats.DividedAnswers.In(format) {
		ss.closeBare()
		to.closeBare()
	}
	ss.shrinkIndex()
	to.shrinkIndex()
}

// closeBare closes the clients' sessions that have no reply, except for the most recently used.
func (ss *Sessions) closeBare() {
	var bare []*Session
	for elem := ss.byUse.Front(); elem != nil; elem = elem.Next() {
		if s := elem.Value.(*Session); len(s.replies) == 0 && !wire.IsNodeSession(s.id) {
			bare = append(bare, s)
		}
	}
	oldest := bare[:max(0, len(bare)-maxBareSessions)]
	for _, s := range oldest {
		ss.remove(ss.byID[s.id])
	}
	ss.close(oldest)
}

// shrinkIndex frees the memory that a map keeps for its deleted entries.
func (ss *Sessions) shrinkIndex() {
	ss.byID = newSessionIndex()
	for elem := ss.byUse.Front(); elem != nil; elem = elem.Next() {
		ss.byID[elem.Value.(*Session).id] = elem
	}
}

// addPart adds what one side needs of a session, if anything. gets chooses the replies by their slots.
func (ss *Sessions) addPart(whole *Session, side Side, gets func(slot uint16) bool) {
	part := *whole
	part.captured, part.replies = false, nil
	for _, r := range whole.replies {
		if r.slot == anySlot || gets(r.slot) {
			part.replies = append(part.replies, r)
		}
	}
	mayHaveKeys := whole.regions == allRegions || whole.regions&side.regions != 0
	if !mayHaveKeys && len(part.replies) == 0 {
		return
	}
	if len(part.replies) < len(whole.replies) {
		part.answered = whole.allAnswered()
	}
	ss.add(&part)
}

// span is the numbers from first to last, inclusive.
type span struct{ first, last uint64 }

// allAnswered returns s.answered with the numbers of its replies, as the fewest spans.
func (s *Session) allAnswered() (merged []span) {
	all := slices.Clone(s.answered)
	for _, r := range s.replies {
		all = append(all, span{r.seq, r.seq})
	}
	slices.SortFunc(all, func(a, b span) int { return cmp.Compare(a.first, b.first) })
	for _, next := range all {
		if n := len(merged); n > 0 && next.first-1 <= merged[n-1].last {
			merged[n-1].last = max(merged[n-1].last, next.last)
		} else {
			merged = append(merged, next)
		}
	}
	return merged
}

// wasAnswered reports whether a batch was answered before a fork.
func (s *Session) wasAnswered(seq uint64) bool {
	return slices.ContainsFunc(s.answered, func(sp span) bool { return sp.first <= seq && seq <= sp.last })
}
