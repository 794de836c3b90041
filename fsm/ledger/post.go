package ledger

import (
	"cmp"
	"encoding/binary"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/meter"
)

// Posting is some tokens that a key was served, in one window of one meter. Its allowance has covered all but Beyond.
type Posting struct {
	At     int64 // a time of day in the window
	Tokens int64
	Beyond int64

	// The window of the allowance, if an override has given it another period than the meter's. Otherwise they are 0.
	AllowanceStart, AllowanceEnd int64

	// These pay for Beyond, in this order. The rest is overage.
	Wallet   *Wallet  // its grants; it must be open, and may be nil
	MayOwe   bool     // a debt in that wallet
	Borrowed Borrowed // without a wallet: later allowances

	Priority bool // see rowPriority
	Unsealed bool // see rowUnsealed
	// FirstAt is when the first of the tokens was spent from memory, as a time of day. It is 0 for the shard's
	// own takes.
	FirstAt int64
}

// Post counts some tokens and pays for them. It returns their row.
//
// Some tokens from memory may have been refunded already. Those return at once.
func (l *Ledger) Post(k Key, m *meter.Meter, now int64, p *Posting) (meter.Mark, Returned) {
	if mark, ok := l.postInPlace(&k, m, now, p); ok {
		return mark, Returned{}
	}
	located := k
	r := l.openWithParts(&located, m, p.At, p.At == now)
	v := &r.values
	if m.HasStretches && k.Name != "" { // the keys of a shared row have different plans
		var owed int64
		if w := l.Wallet(k); w != nil {
			owed = w.owedFor(r.id(m), 0)
		}
		if v.trimOwed(owed); v.needsStretch(p, owed) {
			v.beginStretch(min(now, cmp.Or(p.FirstAt, now)), owed)
		}
	}
	v.count(p.At, p.Tokens, 0)

	rest := p.Beyond - p.Borrowed.Tokens
	if p.Wallet != nil {
		paid, owed := p.Wallet.pay(r.debtOf(r.mark().Number, p, rest), p.MayOwe, now)
		v.raise(rowFromCredits, paid)
		rest -= paid + owed
	}
	v.raise(rowOverage, rest)
	v.borrow(&p.Borrowed, now)
	if p.Priority {
		v.raise(rowPriority, p.Tokens)
	}
	if p.Unsealed {
		v.raise(rowUnsealed, p.Tokens)
	}
	refunded := v.claimEarlyRefunds(p, p.Tokens)
	mark, start := r.mark(), r.Start
	l.resave(&located, &r)
	if p.FirstAt != 0 && p.FirstAt < start+maxAheadNS { // its refund may have come just before the window began
		located = k
		if before := l.findWithParts(&located, m, start-1, 0); before.label != nil {
			refunded += before.values.claimEarlyRefunds(p, p.Tokens-refunded)
			located.locate(&before.Window)
			l.resave(&located, &before)
		}
	}
	if refunded == 0 {
		return mark, Returned{}
	}
	return mark, l.Return(k, m, now, &Refund{At: p.At, Row: mark.Number, Tokens: refunded, Unsealed: true})
}

// claimEarlyRefunds returns how many of some tokens of p were refunded before they were reported, and forgets those.
func (v *values) claimEarlyRefunds(p *Posting, tokens int64) (refunded int64) {
	if p.FirstAt != 0 && p.FirstAt <= v[rowEarlyUntil] {
		refunded = v.lower(rowEarlyRefunds, tokens)
	}
	if v[rowEarlyRefunds] == 0 {
		v[rowEarlyUntil] = 0
	}
	return refunded
}

// postInPlace is a faster [Ledger.Post] for a take that the allowance and the credits cover, if its key's latest row has
// exactly the meter's window and limit.
func (l *Ledger) postInPlace(k *Key, m *meter.Meter, now int64, p *Posting) (_ meter.Mark, ok bool) {
	isPaid := p.Beyond == 0 || p.Wallet != nil && p.Beyond <= p.Wallet.balance
	mayOwe := m.HasStretches && !m.HasCredits && l.HasWallets() && l.Wallet(*k) != nil // otherwise, its allowance has paid any debt
	isOrdinary := p.At == now && !p.Priority && !p.Unsealed
	if !isPaid || mayOwe || !isOrdinary {
		return meter.Mark{}, false
	}
	var lab *label
	w := m.WindowAt(now)
	place := l.latest.Find(k.Hash, k.Name, func(r table.Record) bool {
		lab = l.labels.get(r.SetID())
		return lab != nil && lab.hasParts && lab.Window == *w && lab.name == m.Name && lab.Account == k.Account
	})
	if !place.Found || lab.isBrief != m.IsBrief {
		return meter.Mark{}, false
	}
	r := l.latest.Edit(place)
	words := r.Words()
	word := func(i int) []byte { return words[(i-1)*table.WordSize:] }
	value := func(i int) int64 { return int64(binary.LittleEndian.Uint64(word(i))) }
	lacksCredits := p.Beyond > 0 && len(words) < rowFromCredits*table.WordSize
	if len(words) < wordsPerRecord*table.WordSize || lacksCredits {
		return meter.Mark{}, false
	}
	if value(rowLimit) != m.Limit || now < Origin(value(rowOrigin)).Since() {
		return meter.Mark{}, false
	}
	if m.HasStretches && len(words) > wordsPerRecord*table.WordSize && new(valuesOf(r)).needsStretch(p, 0) {
		return meter.Mark{}, false
	}

	mark := markOf(value(rowMark))
	r.PutHeader(r.SetID(), uint64(min(int64(r.Timestamp())+p.Tokens, api.MaxCost)))
	if p.Beyond > 0 {
		p.Wallet.pay(lab.debtOf(mark.Number, p, p.Beyond), false, now)
		binary.LittleEndian.PutUint64(word(rowFromCredits), uint64(min(value(rowFromCredits)+p.Beyond, api.MaxCost)))
	}
	return mark, true
}

// PayDebts lets the grants of an open wallet pay its oldest debts, and tells their rows. m is the meter of the key's limit
// with credits, or nil.
func (l *Ledger) PayDebts(w *Wallet, m *meter.Meter, now int64) {
	for len(w.debts) > 0 && len(w.live) > 0 {
		d := w.debts[0]
		draw := w.drawFirst(d.tokens, now)
		w.repayOldest(draw.Tokens, draw.Grant, now)

		rows := meter.Former(d.meter)
		if d.meter == "" && m != nil {
			rows = m
		}
		k := w.key
		if r := l.findWithParts(&k, rows, d.at, d.row); r.label != nil && r.id(m).has(&d) {
			r.values.raise(rowFromCredits, draw.Tokens)
			l.resave(&k, &r)
		}
	}
}

// PostOpening counts what a key has used before its limit had a meter. Credits have paid a part of it. If it is
// from format 4, its takes may have receipts without a seal.
func (l *Ledger) PostOpening(k Key, m *meter.Meter, now, used, fromCredits int64, unsealed bool) {
	r := l.openWithParts(&k, m, now, true)
	r.count(now, used, 0)
	if unsealed {
		r.raise(rowUnsealed, used)
	}
	r.raise(rowFromCredits, fromCredits)
	l.resave(&k, &r)
}
