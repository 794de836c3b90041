package fsm

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/wire"
)

// changeCredits adds or voids a grant. b is the key's own bucket, even if there is no room for it.
func (m *Machine) changeCredits(op *operation, b *bucket, res *result) (e opError) {
	m.lowerWarnedTotals(b)
	repaid, id, now := b.credits.repaid, op.Grant.ID, b.at.Wall
	w := m.openWallet(b)

	switch known := w.Grant(id); {
	case op.Kind == wire.VoidCredits && known == nil:
		e = opErrorf(api.NotFound, "the key has no grant %+.100q: it never had one, or that ended over 90 days ago", id)
	case op.Kind == wire.VoidCredits:
		res.Duplicate = w.Void(id, now)
	case known != nil && known.Amount != op.Grant.Amount:
		e = opErrorf(api.RequestIDReused, "the key has a grant %+.100q of %d, not %d; use a new id to add more",
			id, known.Amount, op.Grant.Amount)
	case known != nil:
		res.Duplicate = true
	default:
		if e = m.checkNewGrant(op, w); !e.failed() {
			w.Add(op.Grant, now)
		}
	}

	m.closeWallet(b, w)
	res.Status, res.Grant, res.Credits = wire.StatusGrant, w.Grant(id), w.Balance(now)
	if repaid {
		m.storeBucket(b)
	}
	return e
}

func (m *Machine) checkNewGrant(op *operation, w *ledger.Wallet) opError {
	switch g := op.Grant; {
	case g.ExpiresAt != 0 && g.ExpiresAt <= m.moment().Wall/1e9:
		return opError{api.InvalidRequest, "expires_at has passed already; use a later time, or none"}
	case w.LiveGrants() >= api.MaxLiveGrants:
		return opErrorf(api.Conflict, "the key has %d live grants, which is the maximum; "+
			"void some, and add what remains of them as one", api.MaxLiveGrants)
	case g.Amount > w.Room():
		return opErrorf(api.Conflict, "the key's grants would add up to more than %d; add at most %d", api.MaxCost, w.Room())
	case !m.hasMemory(op.set, ledger.GrantBytes(op.Key, g)):
		return opErrorf(api.Conflict, "policy %q has no room for another grant; raise bucket-memory", op.set.policyName)
	}
	return opError{}
}

// closeWallet lets the tokens that a wallet has gained pay its debts, and updates b's purse.
func (m *Machine) closeWallet(b *bucket, w *ledger.Wallet) {
	w.PayDebts(b.at.Wall, func(servedAt, tokens int64) {
		m.recordFromCredits(b, servedAt, tokens)
		w.AllowanceUsed = b.allowanceUsed()
	})
	m.ledger.CloseWallet(w)
	m.attachCredits(b)
}

// undoPayment returns up to some tokens of a payment from a time of day, even if b's limits have lost their credits
// since. It reports how many of them the key can use again, and how many are left for the allowance of that time.
// isListed says that the charge still counts as usage. b must be stored.
func (m *Machine) undoPayment(b *bucket, paid payment, tokens, at int64, isListed bool) (given, rest int64) {
	w := m.openWallet(b)
	r := w.Undo(paid.draws, tokens, at, b.at.Wall)
	if given = r.ToDebts + r.ToGrants - r.Gone; b.credits.open {
		i := b.set.creditLimit
		given += b.set.limits[i].Refund(&b.levels[i], r.ToAllowance)
	}
	if isListed {
		m.recordFromCredits(b, at, -r.ToGrants)
	}
	m.closeWallet(b, w)
	return given, min(tokens-r.Total(), paid.allowance)
}

// refundCredits is like undoPayment for a refund without a receipt.
func (m *Machine) refundCredits(b *bucket, tokens int64) (given, rest int64) {
	w := m.openWallet(b)
	later := min(max(0, tokens-w.Debt()), max(0, b.allowanceUsed()-w.AllowanceUsed))
	r := w.Refund(tokens-later, b.at.Wall)
	m.recordFromCredits(b, b.at.Wall, -r.ToGrants)
	m.closeWallet(b, w)
	return r.Total() - r.Gone, tokens - r.Total()
}

// payHold pays for a new hold that b was charged for.
func (m *Machine) payHold(b *bucket, h *hold) {
	if paid := m.pay(b, h.price()); len(paid.draws) > 0 && h.kind == wire.Reserve {
		h.paid = payment{paid.allowance, slices.Clone(paid.draws)}
	}
}

// undoHoldPayment calls undoPayment for what a reservation's final price leaves unused.
func (m *Machine) undoHoldPayment(b *bucket, h *hold, final price) (given, rest int64) {
	if len(h.paid.draws) == 0 || h.set.creditLimit < 0 {
		return 0, 0
	}
	estimate := h.price().forCredits(h.set)
	unused := max(0, estimate-final.instead(h.set.limitNames[h.set.creditLimit], estimate))
	return m.undoPayment(b, h.paid, unused, m.madeAt(h), true)
}

// loadBucketOf loads the bucket that settles a reservation. The set of an action lacks the key's plan, and its smaller
// allowance would waste credits. So then the reservation's own limits apply, until the key's next operation.
func (m *Machine) loadBucketOf(b *bucket, h *hold) {
	if m.loadBucket(b, h.edition, h.Key, h.bucketHash()); b.set.acts && h.set.creditLimit >= 0 {
		m.loadBucket(b, edition{h.set, b.revision}, h.Key, h.bucketHash())
	}
}

// madeAt returns the time of day at which a hold was made.
func (m *Machine) madeAt(h *hold) int64 {
	if h.usage != nil {
		return h.usage.at
	}
	return m.moment().ShiftTo(h.createdAt).Wall
}

// settleAfterReset settles a reservation that no longer counts against any limit. Its credits are still money.
func (m *Machine) settleAfterReset(h *hold, final price) {
	b := new(bucket)
	m.loadBucketOf(b, h)
	if m.undoHoldPayment(b, h, final); b.credits.open {
		estimate := h.price().forCredits(b.set)
		b.spend(max(0, final.instead(b.set.limitNames[b.set.creditLimit], estimate)-estimate))
		m.payCredits(b, m.madeAt(h))
	}
	m.storeBucket(b)
}
