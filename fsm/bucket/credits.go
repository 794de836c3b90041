package bucket

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/internal/wire"
)

// A limit with credits is a fixed window that can draw on the key's wallet; see docs/decisions/0035.
//
//   - Its level is only the allowance. Credits and debts are in the wallet, where no edit, reset or sweep reaches them.
//   - Any allowance first pays the debt, including that of windows in which the key was idle.
//   - It never lends the allowance of a later window to a take that waits.
//   - A key with a wallet always gets a bucket of its own. An overflow bucket has only its allowance.

// Wallet is what a bucket needs of a key's grants.
type Wallet interface {
	// Balance returns the credits that won't have expired by a time of day.
	Balance(at int64) int64
}

// Credits is a bucket's copy of the numbers in its key's wallet. An operation decides on these, and package
// accounting then changes the wallet.
type Credits struct {
	Open   bool   // the bucket has a limit with credits, and is a key's own
	Wallet Wallet // nil if the key has none

	Balance, Debt int64 // at most one of them is above 0
	Spent         int64 // credits, in this window
	WithPriority  int64 // tokens, in this window; see headroom.go

	// How the numbers above differ from the wallet's because time has passed.
	Repaid    bool // the allowance has lowered the debt
	RepaidTo  int64
	RepaidNow int64 // the part that this window has paid

	// FromLevel is what the level owed when an edit gave it credits. The numbers above have it, but the wallet doesn't yet.
	FromLevel int64
}

// Payment says how a limit with credits was paid. It is empty if the allowance covered everything.
type Payment struct {
	Allowance int64
	Draws     []wire.Draw
}

// DrawsOnCredits reports whether limit i can use b.Credits.
func (b *Bucket) DrawsOnCredits(i int) bool { return b.Credits.Open && i == b.Set.CreditLimit }

// SpendAllowance charges up to some tokens to the allowance, and returns how many.
func (b *Bucket) SpendAllowance(tokens int64) int64 {
	level := &b.Levels[b.Set.CreditLimit]
	tokens = min(tokens, max(0, level.Tokens))
	level.Tokens -= tokens
	return tokens
}

// AllowanceUsed returns what the limit with credits has used of its allowance, or 0 if there is no such limit.
func (b *Bucket) AllowanceUsed() int64 {
	if i := b.Set.CreditLimit; i >= 0 {
		return b.Set.Limits[i].Used(&b.Levels[i], b.At.Timestamp)
	}
	return 0
}

// beyondAllowance returns what the wallet would have to pay of p.
func (b *Bucket) beyondAllowance(p Price) int64 {
	if !b.Credits.Open || b.Set.CreditLimit < 0 { // a later take of an atomic batch may have brought other limits
		return 0
	}
	return max(0, p.ForCredits(b.Set)-max(0, b.Levels[b.Set.CreditLimit].Tokens))
}

// Spend charges tokens to the allowance, then to the credits, and then as a debt. It returns what the wallet must pay.
func (b *Bucket) Spend(tokens int64) (due int64) {
	c := &b.Credits
	due = tokens - b.SpendAllowance(tokens)
	paid := min(due, c.Balance)
	c.Balance -= paid
	c.Spent += paid
	c.Debt = min(c.Debt+due-paid, api.MaxCost)
	return due
}

// creditWait is [View.limitWait] for the limit with credits, if it lacks some of the tokens.
func (b *Bucket) creditWait(tokens int64) uint64 {
	l, level := &b.Set.Limits[b.Set.CreditLimit], b.Levels[b.Set.CreditLimit]
	if next, ok := l.Calendar().NthStart(b.At.Wall, 1); ok && b.Credits.Wallet != nil {
		tokens -= min(b.Credits.Balance, b.Credits.Wallet.Balance(next))
	}
	level.Tokens -= b.Credits.Debt
	if wait := l.Wait(&level, b.At, tokens, 0); wait != algorithm.Never && wait != 0 {
		return wait
	}
	return wire.DenyRetry // only a top-up helps, and it may come at any time
}
