package ledger

import (
	"cmp"
	"math"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/internal/wire"
)

// Wallet holds a key's credits, and its debt. Times are times of day.
//
//   - The grant that expires first is spent first, and then the oldest. What no grant covers becomes a debt.
//   - A grant ends when nothing remains of it. It is remembered for another 90 days, and a refund can revive it.
//   - Tokens that return to an expired or voided grant are gone.
//
// Only a wallet from [Ledger.OpenWallet] may be changed.
type Wallet struct {
	objectHeader

	live    []grant   // in the order in which they are spent
	ended   []grant   // in the order in which they ended
	debts   []debt    // oldest first
	paid    []payment // likewise
	balance int64     // what remains of the live grants
	texts   int       // the length of all ids and reasons
	counter int64     // the highest grant.number or grant.lastUse

	period Period
	spent  int64 // the sum of grant.spentInPeriod

	knowsRows bool  // it has the rules of format 5; see wallet_rows.go
	unsealed  int64 // how much of what it has spent or owes is from before that

	// Only in format 4: AllowanceUsed is how much of the allowance was used when the wallet last paid. Any more came later, after a reset
	// or with a larger plan.
	AllowanceUsed int64
}

// Period is a window of the limit that draws on a wallet.
type Period struct{ Start, End, Allowance int64 }

type grant struct {
	wire.Grant
	number  int64 // identifies it in a [wire.Draw]; newer grants have higher ones
	lastUse int64 // orders the grants by when they last paid
	endedAt int64
	isVoid  bool

	spentInPeriod int64 // a part of Spent
}

// grantMemory is how long an ended grant is remembered.
const grantMemory = 90 * calendar.Day

func (g *grant) hasExpired(now int64) bool  { return g.ExpiresAt != 0 && g.ExpiresAt <= now/1e9 }
func (g *grant) isForgotten(now int64) bool { return now-g.endedAt >= grantMemory }

func spendingOrder(a, b grant) int {
	return cmp.Or(cmp.Compare(cmp.Or(a.ExpiresAt, math.MaxInt64), cmp.Or(b.ExpiresAt, math.MaxInt64)),
		cmp.Compare(a.number, b.number))
}

// Balance returns what is left at some time, if nothing is spent until then.
func (w *Wallet) Balance(at int64) int64 {
	balance := w.balance
	for i := 0; i < len(w.live) && w.live[i].hasExpired(at); i++ {
		balance -= w.live[i].Remaining()
	}
	return balance
}

// Period returns the last argument of [Wallet.Enter], and how many credits were spent in that window.
func (w *Wallet) Period() (p Period, spent int64) { return w.period, w.spent }

// Enter makes p the current window. isNew says that it doesn't just continue the last one.
func (w *Wallet) Enter(p Period, isNew bool) {
	if isNew && w.spent != 0 {
		for g := range w.all {
			g.spentInPeriod = 0
		}
		w.spent = 0
	}
	w.period = p
}

// SpentOfPack returns what a key's pack has paid in all windows. That is its grants that can still pay, or else the one that has paid last.
func (w *Wallet) SpentOfPack(now int64) (tokens int64) {
	if w.Balance(now) == 0 {
		if last := w.lastUsed(func(*grant) bool { return true }); last != nil {
			return last.Spent
		}
	}
	for i := range w.live {
		if g := &w.live[i]; !g.hasExpired(now) {
			tokens += g.Spent
		}
	}
	return tokens
}

// all iterates over the live grants, and then over the ended ones, the latest first.
func (w *Wallet) all(yield func(*grant) bool) {
	for i := range w.live {
		if !yield(&w.live[i]) {
			return
		}
	}
	for i := len(w.ended) - 1; i >= 0 && yield(&w.ended[i]); {
		i--
	}
}

func (w *Wallet) find(matches func(*grant) bool) *grant {
	for g := range w.all {
		if matches(g) {
			return g
		}
	}
	return nil
}

// Grant returns a copy of the grant with an id, or nil.
func (w *Wallet) Grant(id string) *wire.Grant {
	if g := w.find(func(g *grant) bool { return g.ID == id }); g != nil {
		return new(g.Grant)
	}
	return nil
}

// LiveGrants returns the number of grants that have not ended.
func (w *Wallet) LiveGrants() int { return len(w.live) }

// Room returns the largest amount that a new grant may have. Refunds count, so that no sum exceeds [api.MaxCost].
func (w *Wallet) Room() (tokens int64) {
	tokens = api.MaxCost
	for g := range w.all {
		tokens -= g.Remaining() + g.Spent
	}
	return tokens
}

// AppendGrants appends the grants as of now, oldest first.
func (w *Wallet) AppendGrants(dst []api.Grant, now int64) []api.Grant {
	w = w.clone()
	w.advance(now)
	all := slices.Concat(w.live, w.ended)
	slices.SortFunc(all, func(a, b grant) int { return cmp.Compare(a.number, b.number) })
	for i := range all {
		dst = append(dst, all[i].API(w.key.Name))
	}
	return dst
}

func (w *Wallet) clone() *Wallet {
	c := *w
	c.live, c.ended, c.debts = slices.Clone(w.live), slices.Clone(w.ended), slices.Clone(w.debts)
	c.paid = slices.Clone(w.paid)
	return &c
}

func (w *Wallet) isEmpty() bool { return len(w.live)+len(w.ended)+len(w.debts)+len(w.paid) == 0 }

// isBehind reports whether advance would change anything.
func (w *Wallet) isBehind(now int64) bool {
	if len(w.live) > 0 && w.live[0].hasExpired(now) || len(w.ended) > 0 && w.ended[0].isForgotten(now) {
		return true
	}
	return now >= w.period.End && slices.ContainsFunc(w.paid, w.isForgotten(now))
}

// isForgotten matches the payments by allowances that the wallet no longer needs, now that its period has ended.
func (w *Wallet) isForgotten(now int64) func(payment) bool {
	return func(p payment) bool { return p.grant == 0 && (!w.knowsRows || now-p.paidAt >= grantMemory) }
}

// advance ends the grants that have expired, and forgets those that ended long ago.
func (w *Wallet) advance(now int64) {
	for len(w.live) > 0 && w.live[0].hasExpired(now) {
		g := &w.live[0]
		w.balance -= g.Remaining()
		g.Expired += g.Remaining()
		w.end(0, g.ExpiresAt*1e9)
	}
	for len(w.ended) > 0 && w.ended[0].isForgotten(now) {
		g := &w.ended[0]
		w.texts, w.spent = w.texts-len(g.ID)-len(g.Reason), w.spent-g.spentInPeriod
		w.ended, w.paid = w.ended[1:], slices.DeleteFunc(w.paid, paidBy(g.number))
	}
	if now >= w.period.End {
		w.paid = slices.DeleteFunc(w.paid, w.isForgotten(now))
	}
}

// end moves live grant i, of which nothing remains, to the ended ones.
func (w *Wallet) end(i int, at int64) {
	w.live[i].endedAt = at
	w.ended = append(w.ended, w.live[i])
	w.live = slices.Delete(w.live, i, i+1)
}

// insert adds a grant, and counts it.
func (w *Wallet) insert(g grant) {
	w.balance, w.spent, w.texts = w.balance+g.Remaining(), w.spent+g.spentInPeriod, w.texts+len(g.ID)+len(g.Reason)
	if g.Remaining() == 0 {
		w.ended = append(w.ended, g)
	} else {
		w.insertLive(g)
	}
}

func (w *Wallet) insertLive(g grant) {
	i, _ := slices.BinarySearchFunc(w.live, g, spendingOrder)
	w.live = slices.Insert(w.live, i, g)
}

// Add adds a grant whose id is new. Call [Wallet.PayDebts] afterwards.
func (w *Wallet) Add(g *wire.Grant, now int64) {
	// Numbers follow the time, so that a receipt from a purged wallet fits no grant of its successor.
	w.counter = max(w.counter+1, now/1e6)
	w.insert(grant{Grant: wire.Grant{ID: g.ID, Reason: g.Reason, Amount: g.Amount, ExpiresAt: g.ExpiresAt}, number: w.counter})
}

// Void removes what remains of a grant, which must exist. It reports whether the grant was void already.
func (w *Wallet) Void(id string, now int64) (wasVoid bool) {
	g := w.find(func(g *grant) bool { return g.ID == id })
	wasVoid, g.isVoid = g.isVoid, true
	if left := g.Remaining(); left > 0 {
		w.balance, g.Voided = w.balance-left, g.Voided+left
		w.end(slices.IndexFunc(w.live, func(g grant) bool { return g.ID == id }), now)
	}
	return wasVoid
}

// drawFirst spends up to some tokens of the first live grant.
func (w *Wallet) drawFirst(tokens, now int64) wire.Draw {
	g := &w.live[0]
	d := wire.Draw{Grant: g.number, Tokens: min(tokens, g.Remaining())}
	g.Spent, g.spentInPeriod = g.Spent+d.Tokens, g.spentInPeriod+d.Tokens
	w.balance, w.spent = w.balance-d.Tokens, w.spent+d.Tokens
	if g.lastUse != w.counter {
		w.counter++
		g.lastUse = w.counter
	}
	if g.Remaining() == 0 {
		w.end(0, now)
	}
	return d
}
