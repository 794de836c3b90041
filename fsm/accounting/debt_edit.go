package accounting

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
)

// From format 5 on, an edit neither raises a debt nor hides one:
//
//   - Until the edit, the old allowance pays a wallet's debt, and that stays paid. The sweep keeps the bucket of a debtor, so the
//     edit reaches it even if it is idle.
//   - What the edit takes off a level's debt is overage, unless the new allowance has room for it.
//   - If the limit gets credits, the debt of its level moves to the wallet. Takes that wait keep their place in the level.
//     If they skip the next window, that pays the debt at once, because no take can use its allowance.

// attachToLoaded is [Accounts.AttachCredits] for a bucket that has just come from the store.
func (bk *Accounts) attachToLoaded(b *bucket.Bucket) {
	if !b.Place.Found && bk.hasPostings() && bk.isDebtor(b) { // format 4 has swept its bucket
		b.Revived, b.Edit, b.MetersEdited = true, bucket.Renumbered, true
	}
	if b.MetersEdited && bk.hasPostings() {
		bk.attachAcrossEdit(b)
	} else {
		bk.AttachCredits(b)
	}
}

func (bk *Accounts) isDebtor(b *bucket.Bucket) bool {
	if !bk.ledger.HasWallets() {
		return false
	}
	w := bk.ledger.Wallet(keyOfBucket(b))
	return w != nil && w.Debt() > 0
}

func (bk *Accounts) attachAcrossEdit(b *bucket.Bucket) {
	var paid *bucket.Credits
	if before := bk.debtorBeforeEdit(b); before != nil {
		paid = &before.Credits
		bk.store.Adopt(before, b.Edition)
		copy(b.Levels[:b.Set.KeyLimits], before.Levels[:])
		bk.store.AttachPermits(b)
	}
	b.Credits = bucket.Credits{}
	i := b.Set.CreditLimit
	if i < 0 {
		return
	}
	bk.attachWallet(b, paid)
	if b.Credits.Open && b.Set.IsBilled(i) {
		b.Credits.FromLevel = bk.ownDebt(b, i)
		b.Levels[i].Tokens += b.Credits.FromLevel
		b.Spend(b.Credits.FromLevel)
	}
}

// ownDebt returns the part of a level's debt that is neither for takes that wait, nor in a window that they skip.
func (bk *Accounts) ownDebt(b *bucket.Bucket, i int) int64 {
	debt := max(0, -b.Levels[i].Tokens)
	switch {
	case !b.HasMovedOn(i):
		return debt
	case skipsNextWindow(b, i):
		return 0
	}
	return min(debt, bk.ledger.Owed(keyOfBucket(b), b.Set.MeterOf(i), b.At.Wall))
}

func skipsNextWindow(b *bucket.Bucket, i int) bool {
	ahead, _ := b.LastWindow(i)
	return b.HasMovedOn(i) && ahead > 1
}

// debtorBeforeEdit returns b under the limits of its record, if these have credits and the wallet has a debt. Otherwise it
// returns nil. It changes nothing in the shard.
func (bk *Accounts) debtorBeforeEdit(b *bucket.Bucket) *bucket.Bucket {
	if !bk.isDebtor(b) {
		return nil
	}
	stored := bk.storedSet(b)
	if stored == nil || stored.CreditLimit < 0 {
		return nil
	}
	before := new(bucket.Bucket)
	bk.store.View(before, bucket.Edition{Set: stored}, b.Key, b.Place.Hash) // the record's revision wins
	bk.AttachCredits(before)
	return before
}

// followWallet makes the changes to a wallet that attachAcrossEdit has made to its copy.
func (bk *Accounts) followWallet(b *bucket.Bucket) {
	c, now := &b.Credits, b.At.Wall
	if before := bk.debtorBeforeEdit(b); before != nil && before.Credits.Repaid {
		bk.syncWallet(before)
		bk.noteAllowances(before)
		bk.store.Put(before) // b may lack the level that has paid, and park it
		bk.store.Relocate(b)
		if c.Wallet != nil {
			c.Wallet = before.Credits.Wallet
		}
	}
	if b.Set.CreditLimit < 0 {
		bk.ledger.SuspendWallet(keyOfBucket(b), now)
	} else if c.FromLevel > 0 {
		w := bk.openWallet(b)
		bk.ledger.MoveOwed(w, creditMeterOf(b.Set), now, c.FromLevel)
		bk.ledger.CloseWallet(w)
		c.FromLevel = 0
	}
}

// followDebts tells the rows of b's key what is left of the debts of its levels, after an edit or a refund.
func (bk *Accounts) followDebts(b *bucket.Bucket, isEdit bool) {
	for j := range b.Set.Meters {
		mt := &b.Set.Meters[j]
		i := mt.LimitIndex
		if !b.Set.IsBilled(i) || b.Set.Closed.Has(i) || !isKeysOwn(b) { // a closed limit has parked its debt
			continue
		}
		level := &b.Levels[i]
		debt := max(0, -b.Set.Limits[i].Left(level, b.At.Timestamp))
		if b.DrawsOnCredits(i) {
			debt = b.Credits.FromLevel // the rest is for takes that wait
		}
		var unpaid int64
		switch {
		case b.DrawsOnCredits(i) && skipsNextWindow(b, i):
		case isEdit && level.Waiting: // it has left the current allowance behind
			unpaid = api.MaxCost
		case isEdit:
			unpaid = level.Excess
		}
		overage := bk.ledger.LowerOwed(keyOfBucket(b), mt, b.At.Wall, debt, unpaid)
		level.Excess = max(0, level.Excess-overage) // or a larger plan would pay for it again
	}
}
