package accounting

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/wire"
)

// ChangeCredits adds or voids a grant. b is the key's own bucket, even if there is no room for it.
func (bk *Accounts) ChangeCredits(op *bucket.Op, b *bucket.Bucket, res *bucket.Result) (problem *api.Problem) {
	bk.lowerWarnedTotals(b)
	mustSave := b.Credits.Repaid
	if b.MetersEdited && bk.hasPostings() {
		bk.followEdit(b)
		mustSave = true
	}
	w := bk.openWallet(b)
	if op.Kind == wire.VoidCredits {
		res.Duplicate, problem = voidGrant(w, op.Grant.ID, b.At.Wall)
	} else {
		res.Duplicate, problem = bk.addGrant(w, op)
	}
	bk.closeWallet(b, w)
	bk.rearm(b)
	if i := b.Set.CreditLimit; bk.livesOnPack(b, i) {
		bk.rearmPack(b, i, 1)
	}
	res.Status, res.Grant, res.Credits = wire.StatusGrant, w.Grant(op.Grant.ID), w.Balance(b.At.Wall)
	if mustSave {
		bk.Save(b)
	}
	return problem
}

func voidGrant(w *ledger.Wallet, id string, now int64) (isDuplicate bool, _ *api.Problem) {
	if w.Grant(id) == nil {
		return false, api.NewProblem(api.NotFound,
			"the key has no grant %+.100q: it never had one, or that ended over 90 days ago", id)
	}
	return w.Void(id, now), nil
}

func (bk *Accounts) addGrant(w *ledger.Wallet, op *bucket.Op) (isDuplicate bool, problem *api.Problem) {
	g, now := op.Grant, bk.store.Now().Wall
	switch known := w.Grant(g.ID); {
	case known != nil && known.Amount == g.Amount:
		return true, nil
	case known != nil:
		problem = api.NewProblem(api.RequestIDReused,
			"the key has a grant %+.100q of %d, not %d; use a new id to add more", g.ID, known.Amount, g.Amount)
	case g.ExpiresAt != 0 && g.ExpiresAt <= now/1e9:
		problem = bucket.Invalidf("expires_at has passed already; use a later time, or none")
	case w.LiveGrants() >= api.MaxLiveGrants:
		problem = api.NewProblem(api.Conflict, "the key has %d live grants, which is the maximum; "+
			"void some, and add what remains of them as one", api.MaxLiveGrants)
	case g.Amount > w.Room():
		problem = api.NewProblem(api.Conflict,
			"the key's grants would add up to more than %d; add at most %d", api.MaxCost, w.Room())
	case !bk.store.HasMemory(op.Set, ledger.GrantBytes(op.Key, g)):
		problem = api.NewProblem(api.Conflict, "policy %q has no room for another grant; raise bucket-memory", op.Set.Policy)
	default:
		w.Add(g, now)
	}
	return false, problem
}
