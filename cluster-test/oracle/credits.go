package oracle

import (
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file models how a bucket uses its key's wallet. The rules are in docs/credits.md.

// CreditLimit returns the index of the limit with credits, or -1.
func (s *LimitSet) CreditLimit() int {
	return slices.IndexFunc(s.Limits, func(l Limit) bool { return l.Credits })
}

// openWallet gives b a copy of a wallet. The allowances since its last change pay its debts.
func (b *bucket) openWallet(stored wallet) {
	b.wallet = stored.clone()
	w, i := &b.wallet, b.set.CreditLimit()
	w.repaid = slices.DeleteFunc(w.repaid, func(t token) bool { // its payer is gone
		return t.grant == noGrant && b.at.wall >= w.end || t.grant != noGrant && w.grants[t.grant].forgotten
	})
	if i < 0 {
		return
	}
	l := &b.set.Limits[i]
	w.changed = w.debt() > 0
	w.debts = w.debts[min(w.debt(), l.windowsUntil(w.end, b.at.wall)*w.allowance):]
	for k := 0; b.at.wall >= w.end && k < len(w.grants); k++ {
		w.grants[k].spentInWindow = 0
	}
	w.start, w.allowance = l.windowOf(b.at.wall), l.Rate
	w.end, _ = l.windowAfter(b.at.wall, 1)
	b.payDebts()
}

func (m *model) storeWallet(b *bucket) {
	if b.wallet.changed {
		m.wallets[b.name] = b.wallet.clone()
	}
}

// spendAllowance spends a token of the allowance, and reports whether there was one.
func (b *bucket) spendAllowance() bool {
	i := b.set.CreditLimit()
	return i >= 0 && b.left(i) > 0 && b.set.Limits[i].spend(b.levels[i], b.at, 1, 0)
}

// spendCredit spends a token of a grant, and returns its index or noGrant.
func (b *bucket) spendCredit() int {
	grant := b.wallet.spendOne(b.at.wall)
	if grant != noGrant {
		b.wallet.allowanceUsed = b.allowanceUsed()
	}
	return grant
}

func (b *bucket) allowanceUsed() int64 {
	if i := b.set.CreditLimit(); i >= 0 {
		return b.usedBy(i)
	}
	return 0
}

// payDebts pays the oldest debts with the tokens that the key has gained.
func (b *bucket) payDebts() {
	for w := &b.wallet; w.debt() > 0; w.debts = w.debts[1:] {
		paid := token{b.spendCredit(), w.debts[0].window}
		if paid.grant == noGrant && !b.spendAllowance() {
			return
		}
		if paid.window != 0 {
			w.repaid = append(w.repaid, paid)
		}
	}
}

// spendWithCredits charges the limit with credits for tokens that were served at a time of day.
func (b *bucket) spendWithCredits(tokens, servedAt int64) {
	for w := &b.wallet; tokens > 0; tokens-- {
		if b.spendAllowance() {
			continue
		}
		t := token{grant: b.spendCredit()}
		if servedAt >= w.start {
			t.window = w.start
		}
		if w.drawn, w.changed = append(w.drawn, t), true; t.grant == noGrant {
			w.debts = append(w.debts, t)
		}
	}
}

// settleCredits settles a reservation that a reset has taken off the limits.
func (m *model) settleCredits(h *hold, cost int64) {
	b := m.load(h.bucket, h.set)
	b.undoDrawn(h.drawn, max(0, h.cost-cost), h.cost)
	if b.set.CreditLimit() >= 0 { // an edit may have turned credits off
		b.spendWithCredits(cost-h.cost, h.madeAt)
	}
	m.store(b)
}

// claimedBy returns the tokens that a receipt says were drawn.
func (b *bucket) claimedBy(c wire.Charge) (drawn []token) {
	window := c.At
	if i := b.set.CreditLimit(); i >= 0 {
		window = b.set.Limits[i].windowOf(c.At)
	}
	for _, d := range c.Draws {
		t := token{slices.IndexFunc(b.wallet.grants, func(g grant) bool { return g.number == d.Grant }), window}
		if d.Grant == 0 {
			t.grant = noGrant
		} else if t.grant < 0 {
			t.grant = unknownGrant
		}
		drawn = append(drawn, slices.Repeat([]token{t}, int(d.Tokens))...)
	}
	return drawn
}

// undoDrawn returns the last tokens of a cost. given of them can be used again, and rest are for its allowance.
func (b *bucket) undoDrawn(drawn []token, tokens, cost int64) (given, rest int64) {
	for _, t := range slices.Backward(drawn) {
		if tokens > 0 && !b.wallet.hasGotBack(t) {
			given, tokens = given+b.undoToken(t), tokens-1
		}
		b.wallet.changed = true
	}
	b.payDebts()
	return given, min(tokens, cost-int64(len(drawn)))
}

// undoToken returns a token to whatever has paid it. The debts of one window are all alike.
func (b *bucket) undoToken(t token) (given int64) {
	w, i := &b.wallet, b.set.CreditLimit()
	if t.grant == unknownGrant {
		return 0
	}
	if t.grant != noGrant {
		return w.grants[t.grant].returnOne(b.at.wall, t.window >= w.start)
	}
	if _, owed := cutLast(&w.debts, t.window); owed {
		return 1
	}
	switch paid, found := cutLast(&w.repaid, t.window); {
	case found && paid.grant != noGrant:
		return w.grants[paid.grant].returnOne(b.at.wall, true)
	case found && i >= 0:
		return b.set.Limits[i].giveBack(b.levels[i], b.at, 1)
	}
	return 0
}

// refundCredits is like undoDrawn without a receipt: for the debts, and then the grants that this window has used last.
func (b *bucket) refundCredits(tokens int64) (given, rest int64) {
	w := &b.wallet
	given = min(tokens, w.debt())
	w.debts = w.debts[:w.debt()-given]
	later := max(0, b.allowanceUsed()-w.allowanceUsed) // these tokens came after the credits
	for rest = tokens - given; rest > later && w.spentInWindow() > 0; rest-- {
		last := &grant{}
		for i, g := range w.grants {
			if g.spentInWindow > 0 && g.lastUse > last.lastUse {
				last = &w.grants[i]
			}
		}
		given += last.returnOne(b.at.wall, true)
	}
	return given, rest
}

// untilCovered returns the time until a later allowance, with the credits or the debt, has the tokens.
func (b *bucket) untilCovered(i int, tokens int64) uint64 {
	l := &b.set.Limits[i]
	if tokens -= b.wallet.balance(b.wallet.end); tokens > l.Rate {
		return uint64(time.Minute) // only a top-up helps
	}
	return l.untilWindow(b.levels[i], b.at.wall, tokens+b.wallet.debt())
}

// changeCredits adds or voids a grant.
func (m *model) changeCredits(op *Op) outcome {
	b := m.load(op.name(), op.Set)
	w, now := &b.wallet, b.at.wall
	if w.changed = true; len(w.debts) < len(m.wallets[b.name].debts) {
		m.store(b)
	}
	defer m.storeWallet(b)

	verdict := Credited
	i := slices.IndexFunc(w.grants, func(g grant) bool { return g.ID == op.Grant.ID && !g.forgotten })
	switch added, voids := (grant{Grant: *op.Grant, earliest: now}), op.Kind == wire.VoidCredits; {
	case voids && i < 0:
		return fail(api.NotFound)
	case voids && !w.grants[i].void:
		w.grants[i].Voided, w.grants[i].void = w.grants[i].at(now).Remaining(), true
	case i >= 0 && !voids && w.grants[i].Amount != added.Amount:
		return fail(api.RequestIDReused)
	case i >= 0:
		verdict = HoldRetried
	case added.expiry() <= now:
		return fail(api.InvalidRequest)
	default:
		w.counter = max(w.counter+1, now/1e6)
		added.number = w.counter
		i, w.grants = len(w.grants), append(w.grants, added)
		b.payDebts()
	}
	return outcome{verdict: verdict, answer: &Answer{Grant: new(w.grants[i].at(now).API("")), Credits: w.balance(now)}}
}

// followClock must be called for each entry that sets the clock.
func (s *Shard) followClock() error {
	for name, w := range s.m.wallets {
		w = w.clone()
		if err := w.believeListing(s.ListGrants(name), s.m.instant().wall, s.m.latest); err != nil {
			return err
		}
		s.m.wallets[name] = w
	}
	return nil
}
