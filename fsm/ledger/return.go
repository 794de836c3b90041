package ledger

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/meter"
	"github.com/rlstore/rlstore/internal/wire"
)

// The way back. A refund, a cancel and a commit below its estimate are all one thing: some tokens come off the row in which they were
// posted. [Ledger.Return] does that in four steps:
//
//  1. Find the row, and see how far the refund may lower it (return_row.go). A reset or an import may have replaced it.
//  2. Choose the stretch in which the tokens were posted, together with all later ones (stretch.go). Only if those have too few does
//     it go on with earlier ones. So what was never served leaves no trace, and what was paid before an upgrade stays paid.
//  3. There, undo the most expensive tokens first: overage, then debts, then credits, the grant that has paid last first
//     (return_wallet.go), and then the allowance. It doesn't matter how the tokens themselves were paid, so neither do the order and
//     the size of refunds.
//  4. Tell the caller what the allowances get back. Their levels are in buckets, which package accounting changes.

// Refund is some tokens that come back to one window of one meter: by a refund, a cancel or a lower commit.
type Refund struct {
	At     int64  // a time of day in the window
	Row    uint32 // the number of the row that they were posted to, or 0 if that is unknown
	Tokens int64

	Priority   bool // they were posted with it
	Unsealed   bool // nothing proves that they were posted; see rowUnsealed
	FromMemory bool // they may be yet to be reported

	AheadNS int64 // how long after At their process says that it has spent them, because its clock is ahead

	SharesAllowance bool // their allowance is still the current one, even if their row isn't

	// These are for tokens from format 4.
	IsOldHold bool        // they are a reservation's, so they need no seal
	Draws     []wire.Draw // that have paid for them

	usedUp stretches // by the parts that have returned so far
}

// maxAheadNS bounds how long a made-up receipt can wait for tokens from memory. A process estimates one time of day for all
// shards, and those may differ by up to a second.
const maxAheadNS = 1_000_000_000

// Returned says what the caller of [Ledger.Return] must give to the level.
type Returned struct {
	ToOwnAllowance     int64 // that of their window, which may have ended
	ToCurrentAllowance int64 // it has paid them as a debt
	ToNextAllowance    int64 // it would have paid them; only without a wallet
	ToKey              int64 // they are back in live grants, or off a debt or the overage

	// Erased says that a reset, an import or a purge has removed the tokens from their row and from the levels.
	Erased bool
}

func (r *Returned) add(more *Returned) {
	r.ToOwnAllowance += more.ToOwnAllowance
	r.ToCurrentAllowance += more.ToCurrentAllowance
	r.ToNextAllowance += more.ToNextAllowance
	r.ToKey += more.ToKey
	r.Erased = r.Erased || more.Erased
}

// Return takes tokens off a window. If its row is gone, its debt and its credits still return.
func (l *Ledger) Return(k Key, m *meter.Meter, now int64, f *Refund) (back Returned) {
	for rest := *f; rest.Tokens > 0; {
		rest.Tokens = l.returnPart(k, m, now, &rest, &back)
	}
	return back
}

// returnPart returns tokens until their stretches are empty, or a grant has got some back that must pay the debt of another window.
// It reports how many are left. So the same grants pay, whether a refund comes in parts or at once.
func (l *Ledger) returnPart(k Key, m *meter.Meter, now int64, f *Refund, total *Returned) (left int64) {
	var back Returned
	defer total.add(&back)
	located := k
	r, fate := l.rowFor(&located, m, now, f)
	if r.label == nil {
		back.Erased = fate != isNotKept
		l.returnWithoutRow(k, m, now, f, fate, &back)
		return 0
	}
	isCarriedLease := f.FromMemory && k.Name != "" && f.Row != 0 && f.Row != r.mark().Number
	v, w := &r.values, l.openIfAny(k, now)
	tokens, from := v.reachOf(f, isSharedName(located.Name)), v.stretchesFrom(f.At, f.usedUp)
	part := from.all
	if w != nil {
		tokens = max(0, min(tokens, v[rowUsed]-w.paidForOtherWindows(r.id(m), f.At)))
		part = min(part, min(v[rowOverage], from.overage)+v[rowBorrowed]+w.untilDebtIsPaid(r.id(m), f.At))
	}
	if part < tokens {
		tokens, left = part, f.Tokens-part
	}
	if tokens == from.all {
		f.usedUp = from
	}
	v.uncount(f, tokens)
	if f.FromMemory && tokens < f.Tokens && left == 0 {
		v.raise(rowEarlyRefunds, f.Tokens-tokens)
		v[rowEarlyUntil] = max(v[rowEarlyUntil], f.At+min(f.AheadNS, maxAheadNS))
	}

	back.ToOwnAllowance = r.unpay(w, m, tokens, from, f, now, &back)
	if isCarriedLease { // a reset has filled the level since, and the lease's report hasn't charged it
		back.ToOwnAllowance = 0
	}
	isCurrent := r.Contains(now)
	l.resave(&located, &r)
	if !isCurrent && f.SharesAllowance {
		back.ToCurrentAllowance, back.ToOwnAllowance = back.ToCurrentAllowance+back.ToOwnAllowance, 0
	}
	if !isCurrent && back.ToCurrentAllowance > 0 && k.Name != "" {
		l.coverCurrent(k, m, w, now, &back)
	}
	l.closeAfterReturn(w, m, now)
	return left
}

// uncount takes some tokens of a refund off what a row has used.
func (v *values) uncount(f *Refund, tokens int64) {
	v[rowUsed] = max(v[rowUsed]-tokens, -api.MaxCost)
	if f.Unsealed || f.IsOldHold {
		v.lower(rowUnsealed, tokens)
	}
	if f.Priority {
		v.lower(rowPriority, tokens)
	}
	used := max(0, v[rowUsed])
	v[rowUnsealed], v[rowPriority] = min(v[rowUnsealed], used), min(v[rowPriority], used)
}

// unpay takes up to some tokens off what a row's allowance hasn't covered in some stretches, and returns the rest. w may be nil.
func (r *record) unpay(w *Wallet, m *meter.Meter, tokens int64, from stretches, f *Refund, now int64, back *Returned) (rest int64) {
	v := &r.values
	overage := v.lower(rowOverage, min(tokens, from.overage))
	back.ToKey += overage
	borrowed := v.unborrow(min(tokens-overage, from.paid), now, back)
	tokens, from.paid = tokens-overage-borrowed, from.paid-borrowed

	unlisted := v[rowFromCredits]
	if w != nil {
		id := r.id(m)
		unlisted -= w.paidByGrants(id)
		n, toGrants := w.unpay(id, f.At, tokens, from, now, back)
		v.lower(rowFromCredits, toGrants)
		tokens, from.paid = tokens-n, from.paid-toGrants
	}
	unlisted = v.lower(rowFromCredits, min(tokens, unlisted, from.paid))
	if w != nil { // if it lacks them, their grants are forgotten
		w.returnUnlisted(unlisted, r.End, f.Draws, now, back)
	}
	return tokens - unlisted
}

// coverCurrent spends what has come back to the current allowance on the current row, if that has gone beyond it. Otherwise, the
// key would have paid for tokens that the allowance has room for.
func (l *Ledger) coverCurrent(k Key, m *meter.Meter, w *Wallet, now int64, back *Returned) {
	r := l.findWithParts(&k, m, now, 0)
	if r.label == nil {
		return
	}
	tokens := back.ToCurrentAllowance
	back.ToCurrentAllowance = 0
	rest := r.unpay(w, m, tokens, wholeRow, &Refund{At: now}, now, back)
	back.ToCurrentAllowance += rest
	r.values[rowLent] -= min(tokens, max(0, r.values[rowLent]))
	l.resave(&k, &r)
}

// returnWithoutRow returns what the wallet has paid for a row that was erased, or is no longer kept.
func (l *Ledger) returnWithoutRow(k Key, m *meter.Meter, now int64, f *Refund, fate fate, back *Returned) {
	isPosted := f.isProven() && !f.IsOldHold
	// Anybody can make up draws. If the key's usage is kept, its credits must not return while the bill stays.
	hasDraws := f.Draws != nil && (f.IsOldHold || m.IsBrief || fate == wasSet)
	if fate == wasPurged || !isPosted && !hasDraws {
		return
	}
	w := l.openIfAny(k, now)
	if w == nil {
		return
	}
	id := rowID{meter: m.Name, hasCredits: m.HasCredits, at: f.At}
	if isPosted {
		id.number = f.Row
		w.unpay(id, f.At, f.Tokens, wholeRow, now, back)
	} else {
		w.returnDraws(id, f.Tokens, f.Draws, now, back)
	}
	l.closeAfterReturn(w, m, now)
}

func (l *Ledger) openIfAny(k Key, now int64) *Wallet {
	w := l.Wallet(k)
	if w != nil {
		w = l.OpenWallet(k, w, now)
		w.LearnRows()
	}
	return w
}

// closeAfterReturn lets the credits that have come back pay the debts of other windows. w may be nil.
func (l *Ledger) closeAfterReturn(w *Wallet, m *meter.Meter, now int64) {
	if w == nil {
		return
	}
	if !m.HasCredits {
		m = nil
	}
	l.PayDebts(w, m, now)
	l.CloseWallet(w)
}

// ReturnElsewhere subtracts tokens that the policy's other account has, maybe in another shard. So the row may become
// negative. A listing adds up both accounts.
func (l *Ledger) ReturnElsewhere(k Key, m *meter.Meter, at, tokens int64) {
	r := l.openWithParts(&k, m, at, false)
	if o := r.origin(); !o.WasSet() || o.Since() <= at {
		r.values[rowOrigin] |= int64(offsets)
		r.add(-tokens, 0)
	}
	l.resave(&k, &r)
}
