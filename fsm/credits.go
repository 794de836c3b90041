package fsm

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/wire"
)

// A limit with credits is a fixed window that can draw on the key's [ledger.Wallet]; see docs/decisions/0035.
//
//   - Its level is only the allowance. Credits and debts are in the wallet, where no edit, reset or sweep reaches them.
//   - Any allowance first pays the debt, including that of windows in which the key was idle.
//   - It never lends the allowance of a later window to a take that waits.
//   - A key with a wallet always gets a bucket of its own. An overflow bucket has only its allowance.
//
// credit_ops.go adds, voids and returns credits, and credit_list.go lists them.

// purse is a bucket's view of its key's wallet. An operation decides on these numbers, and the wallet changes only in
// [Machine.payCredits].
type purse struct {
	open   bool           // the bucket has a limit with credits, and is a key's own
	wallet *ledger.Wallet // nil if the key has none

	balance, debt int64 // at most one of them is above 0
	spent         int64 // credits, in this window

	// The wallet has yet to learn of these.
	due       int64 // tokens that the allowance didn't cover
	repaid    bool  // the allowance has lowered the debt
	repaidTo  int64
	repaidNow int64 // the part that this window has paid
}

// payment says how a limit with credits was paid. It is empty if the allowance covered everything.
type payment struct {
	allowance int64
	draws     []wire.Draw
}

func (b *bucket) ledgerKey() ledger.Key {
	return ledger.Key{Account: b.set.account(), Name: b.key, Hash: b.place.Hash}
}

// drawsOnCredits reports whether limit i can use b's purse.
func (b *bucket) drawsOnCredits(i int) bool { return b.credits.open && i == b.set.creditLimit }

// attachCredits fills b's purse, and pays the key's debt from its allowance. It changes nothing in m.
func (m *Machine) attachCredits(b *bucket) {
	c, i := &b.credits, b.set.creditLimit
	if *c = (purse{open: i >= 0 && !isOverflowKey(b.key) && b.key != poolKey}); !c.open {
		return
	}
	if c.wallet = m.ledger.Wallet(b.ledgerKey()); c.wallet == nil {
		return
	}
	windows := b.set.limits[i].Calendar()
	start := windows.Start(b.at.Wall)
	last, spent := c.wallet.Period()
	if start < last.End {
		c.spent = spent
	}
	if c.balance, c.debt = c.wallet.Balance(b.at.Wall), c.wallet.Debt(); c.debt == 0 || b.set.acts {
		return
	}

	owed := c.debt
	if last.Allowance > 0 && last.End > 0 {
		idle := min(windows.Count(last.End, start), owed/last.Allowance+1) // so that the product can't overflow
		c.debt = max(0, owed-idle*last.Allowance)
	}
	c.repaidNow = b.spendAllowance(c.debt)
	c.debt -= c.repaidNow
	c.repaid, c.repaidTo = c.debt < owed, c.debt
}

// spendAllowance charges up to some tokens to the allowance, and returns how many.
func (b *bucket) spendAllowance(tokens int64) int64 {
	v := &b.levels[b.set.creditLimit]
	tokens = min(tokens, max(0, v.Tokens))
	v.Tokens -= tokens
	return tokens
}

func (b *bucket) allowanceUsed() int64 {
	if i := b.set.creditLimit; i >= 0 {
		return b.set.limits[i].Used(b.levels[i], b.at.Stamp)
	}
	return 0
}

// spend charges tokens to the allowance, then to the credits, and then as a debt.
func (b *bucket) spend(tokens int64) {
	c, due := &b.credits, tokens-b.spendAllowance(tokens)
	paid := min(due, c.balance)
	c.balance, c.spent, c.debt, c.due = c.balance-paid, c.spent+paid, min(c.debt+due-paid, api.MaxCost), c.due+due
}

// creditWait is [bucket.limitWait] for the limit with credits, if it lacks some of the tokens.
func (b *bucket) creditWait(tokens int64) uint64 {
	l, v := &b.set.limits[b.set.creditLimit], b.levels[b.set.creditLimit]
	if next, ok := l.Calendar().NthStart(b.at.Wall, 1); ok && b.credits.wallet != nil {
		tokens -= min(b.credits.balance, b.credits.wallet.Balance(next))
	}
	v.Tokens -= b.credits.debt
	if wait := l.Wait(v, b.at, tokens, 0); wait != algorithm.Never && wait != 0 {
		return wait
	}
	return denyRetry // only a top-up helps, and it may come at any time
}

// openWallet returns the wallet of b's key for changes, after telling it what the allowance has paid. The caller must
// close it, and store b.
func (m *Machine) openWallet(b *bucket) *ledger.Wallet {
	c := &b.credits
	w := m.ledger.OpenWallet(b.ledgerKey(), c.wallet, b.at.Wall)
	if c.repaid {
		w.LowerDebtTo(c.repaidTo, c.repaidNow)
	}
	if i := b.set.creditLimit; i >= 0 && !b.set.acts { // the set of an action lacks the key's plan
		l := &b.set.limits[i]
		end, _ := l.Calendar().NthStart(b.at.Wall, 1)
		w.Enter(ledger.Period{Start: l.Calendar().Start(b.at.Wall), End: end, Allowance: l.Burst})
	}
	c.wallet, c.repaid = w, false
	return w
}

// payCredits applies b's purse to the wallet. What is due was served at a time of day. The result is valid until the
// next call, and b must be stored.
func (m *Machine) payCredits(b *bucket, servedAt int64) []wire.Draw {
	c := &b.credits
	if c.due == 0 && c.debt == 0 && !c.repaid {
		return nil
	}
	w := m.openWallet(b)
	draws, paid := w.Spend(m.buffers.draws[:0], c.due, servedAt, b.at.Wall)
	if paid > 0 {
		w.AllowanceUsed = b.allowanceUsed()
	}
	m.ledger.CloseWallet(w)
	m.recordFromCredits(b, servedAt, paid)
	m.buffers.draws, c.due = draws, 0
	return draws
}

// pay is like payCredits, after b was charged p just now.
func (m *Machine) pay(b *bucket, p price) (paid payment) {
	if due := b.credits.due; due > 0 {
		if paid.draws = m.payCredits(b, b.at.Wall); len(paid.draws) > 0 {
			paid.allowance = max(0, p.forCredits(b.set)-due)
		}
	}
	return paid
}

// recordFromCredits changes how much of the usage at a time of day counts as paid by credits.
func (m *Machine) recordFromCredits(b *bucket, servedAt, tokens int64) {
	if tokens == 0 || b.set.creditLimit < 0 {
		return
	}
	if mt := b.set.meterOf(b.set.creditLimit); mt != nil {
		m.followMeters(b)
		m.ledger.RecordFromCredits(b.ledgerKey(), &mt.Meter, servedAt, tokens)
	}
}
