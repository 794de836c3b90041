package limiter

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter/delivery"
)

// A split gives keys to a new shard while batches for them are on their way; see docs/decisions/0034. A part that finds
// the slot map changed before one of its attempts is deferred. When the other parts are done, its requests are divided
// again.

// route finds the shards of the requests, all by the same version of the slot map.
func (pl *plan) route(c Catalog) {
	for pl.slotMapVersion != c.SlotMapVersion() {
		pl.slotMapVersion = c.SlotMapVersion()
		for i := range pl.requests {
			pl.requests[i].Shard = c.Route(pl.requests[i].slot)
		}
	}
}

// reroute replaces the deferred parts, and returns the new ones.
func (pl *plan) reroute(c Catalog) (parts []*batchPart, _ error) {
	isDeferred := func(part *batchPart) bool { return part.err == delivery.ErrRerouted }
	if !slices.ContainsFunc(pl.parts, isDeferred) {
		return nil, nil
	}
	pl.route(c)
	old := pl.parts
	pl.parts = slices.DeleteFunc(slices.Clone(old), isDeferred)
	done := len(pl.parts)
	for _, part := range pl.parts {
		part.full = true
	}
	pl.straddle()
	for i, ops := range multibudget.Split(pl.batch) {
		r := &pl.requests[i]
		if !r.needsShard() {
			continue
		}
		if was := old[r.partIndex]; isDeferred(was) {
			part := pl.addToPart(r, ops)
			part.Unknown = cmp.Or(part.Unknown, was.Unknown)
		} else {
			r.partIndex = uint16(slices.Index(pl.parts, was))
		}
	}
	if p := pl.checkParts(); p != nil {
		return nil, cmp.Or(old[0].Unknown, p)
	}
	return pl.parts[done:], nil
}

// straddle sends a batch that must stay whole to the shard of its first key, if a split or a pool may have divided its keys
// since an earlier attempt. That shard has the saved answer. If there is none, it rejects the keys of other shards.
func (pl *plan) straddle() {
	pl.straddles = nil
	if !pl.mustStayWhole() || pl.slotMapVersion <= 1 && pl.hasMoved == nil {
		return
	}
	first := slices.IndexFunc(pl.requests, func(r plannedRequest) bool { return r.needsShard() })
	other := slices.IndexFunc(pl.requests, func(r plannedRequest) bool {
		return r.needsShard() && r.Shard != pl.requests[first].Shard
	})
	if other < 0 {
		return
	}
	// A client with a session picks the shard itself. Only an error can tell it that it routes by the pool of a deleted policy.
	if !pl.batch.Atomic && slices.ContainsFunc(pl.sets, isDeleted) {
		return
	}
	var a, b wire.Op
	mayBeRetry := pl.batch.Session.MayRepeat()
	for i, ops := range multibudget.Split(pl.batch) {
		mayBeRetry = mayBeRetry || pl.batch.Atomic && ops[0].RequestID != ""
		switch i {
		case first:
			a = ops[0]
		case other:
			b = ops[0]
		}
	}
	if !mayBeRetry {
		return
	}
	pl.straddles = pl.crossShard(&a, &b, pl.requests[first].Shard, pl.requests[other].Shard)
	for i := range pl.requests {
		pl.requests[i].Shard = pl.requests[first].Shard
	}
}
