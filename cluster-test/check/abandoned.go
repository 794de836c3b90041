package check

import (
	"fmt"
	"slices"

	"github.com/rlstore/rlstore/internal/wire"
)

// givenBack returns the places at which the Go client has undone a reservation or a permit, after its caller had left.
// A hold that any caller knows of is not the client's to undo.
func (c *checker) givenBack(places []*place, requests []*request, known map[string][]*Op) map[*place]bool {
	left := map[string][]*request{}
	for _, q := range requests {
		if op := q.ops[0]; op.Left && op.Outcome == Unknown && op.RequestID == "" && op.Kind.MakesHold() {
			left[q.sign()] = append(left[q.sign()], q)
		}
	}
	undoings := map[string]bool{} // by holdKey, or by the request id of a refund
	for _, p := range places {
		if !p.Op.Kind.MakesHold() || known[p.holdKey()] != nil ||
			!slices.ContainsFunc(left[signPlaces([]*place{p})], func(q *request) bool { return q.call <= p.late }) {
			continue
		}
		switch hold := string(p.Op.Hold[2:]); p.Op.Kind {
		case wire.Reserve:
			undoings[wire.CancelReservation.String()+hold] = true
		case wire.Acquire:
			undoings[wire.ReleasePermit.String()+hold] = true
			undoings[fmt.Sprintf("refund:%d/%d/%d", p.Commit.Shard, p.Commit.Index, p.Commit.Offset)] = true
		}
	}
	given := map[*place]bool{}
	for _, p := range places {
		if undoings[p.holdKey()] || p.Op.Kind == wire.Refund && undoings[p.Op.RequestID] {
			given[p] = true
		}
	}
	return given
}
