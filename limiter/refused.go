package limiter

import (
	"strconv"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// KeyEdit identifies the administrative operations on one key.
type KeyEdit struct {
	Policy, Key string
	IsRemoval   bool // the others add credits or a pause
}

// IsKeyEdit reports whether operations of a kind can be in [Refusals].
func IsKeyEdit(kind wire.Kind) bool {
	return kind.Traits().Audit == wire.AuditEach || kind == wire.Pause
}

// KeyEditOf returns what identifies an operation of b.
func KeyEditOf(b *wire.Batch, op *wire.Op) KeyEdit {
	return KeyEdit{b.Policies[op.PolicyIndex].Name, op.Key, op.Kind != wire.AddCredits && op.Kind != wire.Pause}
}

// Refusals has the problems of operations that a front end has refused because their keys must not reach a log.
type Refusals map[KeyEdit]*api.Problem

// Of returns the problem of an operation in b, or nil.
func (r Refusals) Of(b *wire.Batch, op *wire.Op) *api.Problem {
	if r == nil || !IsKeyEdit(op.Kind) {
		return nil
	}
	return r[KeyEditOf(b, op)]
}

// refuse fails the ith request. A refusal depends on what is stored, so it may differ between the attempts of a
// numbered batch, whose reply the shard stores by position. There, the request keeps its place as a skipped operation.
func (pl *plan) refuse(i int, p *api.Problem) {
	r := &pl.requests[i]
	if pl.batch.Session.Seq == 0 {
		r.problem = p
		return
	}
	r.isSkipped = true
	r.hidesKey = true
	pl.needsRewrite = true
	pl.delegated = with(pl.delegated, i, failure(p, 1))
}

// keyInSlot returns a meaningless key with the given slot.
func keyInSlot(slot uint16) string {
	for n := 0; ; n++ {
		if key := strconv.Itoa(n); api.Slot(key) == slot {
			return key
		}
	}
}
