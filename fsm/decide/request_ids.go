package decide

import (
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/retries"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// fingerprint identifies an operation. A retry has the same fingerprint, even if the policy was edited in
// between.
func fingerprint(kind wire.Kind, s *bucket.Set, keyHash uint64, p bucket.Price, budget wire.Budget) uint64 {
	if kind == wire.Lease { // its hold doesn't record how much it asked for
		p.Cost = 0
	}
	kindAndPolicy := table.Mix(s.NameHash + uint64(kind) + uint64(budget.Count)<<8)
	return table.Mix(table.Mix(kindAndPolicy^keyHash) ^ uint64(p.ID()))
}

func fingerprintOf(op *bucket.Op) uint64 {
	return fingerprint(op.Kind, op.Set, op.KeyHash, op.Price(), op.Budget)
}

// fingerprintOfHold returns the fingerprint of the operation that created h.
func fingerprintOfHold(h *bucket.Hold) uint64 {
	return fingerprint(h.Kind, h.Set, h.KeyHash, h.Price(), h.Budget)
}

// replay answers op with its saved result, if its request id has one.
func (d *Decider) replay(op *bucket.Op, res *bucket.Result) (found bool, _ *api.Problem) {
	saved := d.RequestIDs.Find(op.Caller, savedID(op), d.Store.Timestamp)
	if saved == nil {
		return false, nil
	}
	res.Hold = &res.HoldResult
	want, notes := saved.Decode(&res.Result)
	set, named := d.Store.Sets.Get(saved.SetID), op.Set
	if formats.RecalledAnswers.In(d.Store.Format) && saved.Revision != op.Revision && isSamePolicy(set, op.Set) {
		named = set
	}
	if fingerprint(op.Kind, named, op.KeyHash, op.Price(), op.Budget) != want {
		return true, api.NewProblem(api.RequestIDReused,
			"the request_id %s was used for another operation, policy, key or cost", op.RequestID)
	}
	res.Set, res.Revision, res.Overflow, res.Paused = set, saved.Revision, notes.Overflow, notes.Paused
	return true, nil
}

// isSamePolicy is also true for a policy and its anonymous part. An anonymous take has the policy's own limits while there
// is no such part, and that may have changed before its retry.
func isSamePolicy(a, b *bucket.Set) bool {
	nameA, _ := api.CutAnonymous(a.Policy)
	nameB, _ := api.CutAnonymous(b.Policy)
	return nameA == nameB
}

// lifeOfDenial returns for how many microseconds the request ids of a denied request are remembered, or 0 for as long as usual. Unless it
// overdraws, it has charged nothing, so the caller may repeat it after its wait. All its ids end together, so that
// the repetition is no partial retry.
func (r *request) lifeOfDenial() (lifeUS uint64) {
	if !formats.BriefDenials.In(r.Store.Format) {
		return 0
	}
	for i := range r.steps {
		s := &r.steps[i]
		if s.op.Overdraw && r.batch == nil || strings.HasPrefix(s.op.RequestID, api.DisposableID) {
			return 0
		}
		if len(s.res.Limits) > 0 {
			lifeUS = max(lifeUS, 1, s.res.Limits[s.res.BindingIndex].RetryAfterUS)
		}
	}
	return lifeUS
}

// saveResult remembers the result of an operation with a new request id. first is the first operation of its request.
func (d *Decider) saveResult(op, first *bucket.Op, res *bucket.Result, lifeUS uint64) {
	d.Store.Sets.Ref(res.Set)
	res.Commit, res.Hold = d.position(op.Offset), &res.HoldResult
	req := retries.Request{
		Caller: op.Caller, ID: savedID(op), Fingerprint: fingerprintOf(op), Slot: op.Slot, FirstSlot: first.Slot,
	}
	limits := retries.Limits{SetID: res.Set.ID, Revision: res.Revision}
	notes := retries.Notes{Overflow: res.Overflow, Paused: res.Paused, LifeUS: lifeUS}
	d.RequestIDs.Add(req, limits, &res.Result, notes, d.Store.Format)
}
