package ledger

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/meter"
	"github.com/rlstore/rlstore/internal/wire"
)

// Refund is some tokens that come back to one window of one meter: by a refund, a cancel or a lower commit.
type Refund struct {
	At     int64  // a time of day in the window
	Row    uint32 // the number of the row that they were posted to, or 0 if that is unknown
	Tokens int64

	Priority   bool // they were posted with it
	Unsealed   bool // nothing proves that they were posted; see rowUnsealed
	FromMemory bool // they may be yet to be reported

	Draws []wire.Draw // that paid for them, if they were served in format 4
}

// Returned says what the caller of [Ledger.Return] must give to the level.
type Returned struct {
	ToOwnAllowance     int64 // that of their window, which may have ended
	ToCurrentAllowance int64 // it has paid them as a debt
	ToWallet           int64 // they are back in live grants, or off a debt

	// Erased says that a reset, an import or a purge has removed the tokens from their row and from the levels.
	Erased bool
}

// Return takes tokens off a window in the reverse order of paying: off its overage, then its debt, then its credits, and
// then its allowance. It doesn't matter how the tokens themselves were paid, so neither do the order and the size of refunds.
//
// If the row is gone, its debt and its credits still return.
func (l *Ledger) Return(k Key, m *meter.Meter, now int64, f *Refund) (back Returned) {
	if f.Tokens == 0 {
		return back
	}
	located := k
	r, erased := l.rowFor(&located, m, now, f)
	if r.label == nil {
		back.Erased = erased
		l.returnWithoutRow(k, m, now, f, &back)
		return back
	}
	isCarriedLease := f.FromMemory && k.Name != "" && f.Row != 0 && f.Row != r.mark().Number
	v := &r.values
	tokens := v.reachOf(f, isSharedName(located.Name))
	v[rowUsed] = max(v[rowUsed]-tokens, -api.MaxCost)
	if f.Unsealed {
		v.lower(rowUnsealed, tokens)
	}
	v[rowUnsealed] = min(v[rowUnsealed], max(0, v[rowUsed]))
	if f.Priority {
		v.lower(rowPriority, tokens)
	}
	v[rowPriority] = min(v[rowPriority], max(0, v[rowUsed]))
	if f.FromMemory && tokens < f.Tokens {
		v.raise(rowEarlyRefunds, f.Tokens-tokens)
		v[rowEarlyUntil] = max(v[rowEarlyUntil], f.At)
	}

	tokens -= v.lower(rowOverage, tokens)
	tokens -= v.uncarry(tokens, now, &back)
	w := l.openIfAny(k, now)
	if w != nil {
		id := r.id(m)
		unlisted := v[rowFromCredits] - w.paidByGrants(id)
		n, toGrants := w.unpay(id, tokens, now, &back)
		v.lower(rowFromCredits, toGrants)
		tokens -= n
		w.returnUnlisted(max(0, min(tokens, unlisted)), r.End, f.Draws, now, &back)
	}
	back.ToOwnAllowance = tokens - v.lower(rowFromCredits, tokens) // if the wallet lacks them, their grants are forgotten
	// A reset has filled the level since, and the lease's report hasn't charged it.
	if isCarriedLease {
		back.ToOwnAllowance = 0
	}
	l.resave(&located, &r)
	l.closeAfterReturn(w, m, now)
	return back
}

// rowFor returns the row that a refund lowers, and locates k. If there is none, it reports whether the tokens were erased.
func (l *Ledger) rowFor(k *Key, m *meter.Meter, now int64, f *Refund) (r record, erased bool) {
	isKept := !m.IsFormer() && now < m.WindowAt(f.At).Until
	if k.Name == "" && isKept && (f.FromMemory || f.isProven()) { // another shard may have the tokens
		return l.openWithParts(k, m, f.At, false), false
	}
	r = l.findWithParts(k, m, f.At, f.Row)
	switch {
	case r.label != nil && r.hasLost(f):
		return record{}, true
	case r.label != nil:
		k.locate(&r.Window)
		return r, false
	}
	other := l.findWithParts(k, m, f.At, 0)
	switch {
	case other.label != nil && f.FromMemory && l.isCarried(k, m.Name, f.At, other.mark().Number):
		return other, false
	case other.label == nil && f.FromMemory && isKept:
		return l.openWithParts(k, m, f.At, false), false
	}
	return record{}, other.label != nil
}

func (f *Refund) isProven() bool { return !f.Unsealed && f.Row != 0 }

// hasLost reports whether the tokens of a refund are from before a row began to count, although it has their number.
func (v *values) hasLost(f *Refund) bool {
	switch o := v.origin(); {
	case f.At >= o.Since():
		return false
	case !o.WasSet(): // a purge has deleted their row
		return f.Row != 0 && !f.FromMemory
	case o&byReset != 0:
		return f.Row == 0
	}
	return f.Unsealed && !f.FromMemory // an import of format 4 kept the number
}

// reachOf returns how many tokens a refund may take off a row. A listing adds up the shared rows of all shards, so one of
// those may become negative.
func (v *values) reachOf(f *Refund, isShared bool) int64 {
	switch {
	case f.Unsealed:
		return max(0, min(f.Tokens, v[rowUnsealed], v[rowUsed]))
	case isShared && f.isProven():
		v[rowOrigin] |= int64(offsets)
		return f.Tokens
	}
	return max(0, min(f.Tokens, v[rowUsed]))
}

// uncarry takes up to some tokens off what later allowances pay, and returns how many.
func (v *values) uncarry(most, now int64, back *Returned) int64 {
	tokens := v.lower(rowCarried, most)
	v.lower(rowCarriedOwed, tokens)
	if now < v[rowCarriedEnd] {
		back.ToCurrentAllowance += tokens
	}
	if v[rowCarried] == 0 {
		v[rowCarriedStart], v[rowCarriedEnd] = 0, 0
	}
	return tokens
}

// returnWithoutRow returns what the wallet has paid for a row that was erased, or is no longer kept.
func (l *Ledger) returnWithoutRow(k Key, m *meter.Meter, now int64, f *Refund, back *Returned) {
	if !f.isProven() && f.Draws == nil {
		return
	}
	w := l.openIfAny(k, now)
	if w == nil {
		return
	}
	id := rowID{meter: m.Name, hasCredits: m.HasCredits, at: f.At}
	if f.isProven() {
		id.number = f.Row
		w.unpay(id, f.Tokens, now, back)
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
