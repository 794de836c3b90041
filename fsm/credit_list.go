package fsm

import (
	"cmp"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/policy"
)

// CreditQuery selects the keys of a listing of credits. Nodes send it to each other.
type CreditQuery struct {
	Policy string `json:"policy"`
	Key    string `json:"key"` // only this key, unless it is ""
	Tag    string `json:"tag"` // likewise; see [api.Tag]

	// Pooled selects what a deleted policy has left while it had a pool, or while it had none. It needs format 5.
	Pooled *bool `json:"pooled,omitempty"`
}

// Slots returns the slots that q must read, or nil for all. p is its policy, which has no limits if it was deleted.
func (q CreditQuery) Slots(p *policy.Set) []uint16 {
	return SlotsOfKey(p, cmp.Or(q.Key, q.Tag), len(p.Limits) == 0)
}

// grantsPerRead is the number of grants after which [Machine.ReadCreditsFrom] reads no further stripe.
const grantsPerRead = 2000

// ReadCreditsFrom is like [Machine.ReadCredits] for several stripes. It also returns the next one, or [UsageStripes].
func (m *Machine) ReadCreditsFrom(p *policy.Set, q CreditQuery, now uint64, stripe int) (list api.CreditList, next int) {
	if q.Key != "" {
		return m.ReadCredits(p, q.Key, now, table.StripeOf(ledger.Account{Policy: p.Policy}.Key(q.Key).Hash)), UsageStripes
	}
	for ; stripe < UsageStripes && len(list.Grants) < grantsPerRead; stripe++ {
		m.appendCredits(&list, p, q, now, stripe)
	}
	return list, stripe
}

// ReadCredits lists the credits in one of the [UsageStripes] as of the cluster time now, or later. p is the policy in the
// catalog, which has no limits if it was deleted. If key isn't "", it skips other keys. It may run in any goroutine.
func (m *Machine) ReadCredits(p *policy.Set, key string, now uint64, stripe int) (list api.CreditList) {
	m.appendCredits(&list, p, CreditQuery{Key: key}, now, stripe)
	return list
}

func (m *Machine) appendCredits(list *api.CreditList, p *policy.Set, q CreditQuery, now uint64, stripe int) {
	m.mu.RLock()
	defer m.mu.RUnlock()

	at := store.MomentAt(max(now, m.store.Timestamp), m.store.WallOffset)
	for _, pooled := range [...]bool{false, true} {
		account, keys := ledger.Account{Policy: p.Policy, Pooled: pooled}, []string{q.Key}
		switch {
		case len(p.Limits) > 0 && pooled != (p.PoolLimits > 0):
			continue
		case q.Pooled != nil && pooled != *q.Pooled:
			continue
		case q.Key == "":
			keys = m.ledger.WalletKeys(account, q.Tag, stripe)
		}
		for _, name := range keys {
			k := account.Key(name)
			if w := m.ledger.Wallet(k); w != nil && table.StripeOf(k.Hash) == stripe {
				list.Grants = w.AppendGrants(list.Grants, at.Wall)
				list.Balance = min(list.Balance+w.Balance(at.Wall), api.MaxCost)
				list.Debt = min(list.Debt+m.debtOf(k, w, p, at), api.MaxCost)
			}
		}
	}
}

// debtOf returns what a key still owes once its allowance has paid.
func (st *state) debtOf(k ledger.Key, w *ledger.Wallet, p *policy.Set, at algorithm.Moment) int64 {
	if w.Debt() == 0 {
		return 0
	}
	e := st.validLimits(p.ForKey(k.Name))
	if e.Set == nil {
		return w.Debt()
	}
	var b bucket.Bucket
	st.accounting.View(&b, e, k.Name, k.Hash)
	if !b.Credits.Open {
		return w.Debt()
	}
	if windows := b.Set.Limits[b.Set.CreditLimit].Calendar(); windows.Count(b.At.Wall, at.Wall) > 0 { // the shard was idle
		b.Refill(at)
		st.accounting.AttachCredits(&b)
	}
	return b.Credits.Debt
}
