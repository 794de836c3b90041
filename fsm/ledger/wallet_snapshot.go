package ledger

import (
	"encoding/binary"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/codec"
)

// In a snapshot, a wallet has an item for every 64 grants, so that items and the chunks of a restore stay small. Each
// repeats the other fields:
//
//	uvarint length, policy; u8 1 if pooled; uvarint length, key
//	varint   counter; start, end and allowance of its period; allowance used
//	uvarint  number of debts; each uvarint time, tokens; varint from, to
//	uvarint  number of repayments; each like a debt, then varint grant
//	uvarint  number of grants; each as in wire.AppendGrant, then u8 1 if it is void;
//	         varint number, last use, end, spent in the period
//
// A wallet that knows rows has another type of item. There, a varint of unsealed tokens precedes the debts. A debt
// ends with: uvarint length, meter; uvarint row. A payment
// ends with: varint time of day. Only its first item has debts and payments.
const grantsPerItem = 64

// items iterates over the items of w, which share one buffer.
func (w *Wallet) items(yield func([]byte) bool) {
	item := append(make([]byte, 0, 256), itemWallet)
	if w.knowsRows {
		item[0] = itemWalletWithRows
	}
	item = appendVarints(appendKey(item, w.key), w.counter, w.period.Start, w.period.End, w.period.Allowance, w.AllowanceUsed)
	if w.knowsRows {
		item = appendVarints(item, w.unsealed)
	}
	beforeDebts := len(item)
	item = w.appendDebts(item)

	for head, rest := len(item), slices.Concat(w.live, w.ended); ; {
		n := min(len(rest), grantsPerItem)
		item = append(item[:head], byte(n))
		for _, g := range rest[:n] {
			item = append(wire.AppendGrant(item, &g.Grant), codec.FlagIf(g.isVoid, 1))
			item = appendVarints(item, g.number, g.lastUse, g.endedAt, g.spentInPeriod)
		}
		if rest = rest[n:]; !yield(item) || len(rest) == 0 {
			return
		}
		if w.knowsRows {
			item = append(item[:beforeDebts], 0, 0)
			head = len(item)
		}
	}
}

// appendDebts appends the debts and the payments.
func (w *Wallet) appendDebts(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(w.debts)))
	for _, d := range w.debts {
		dst = w.appendDebt(dst, d)
	}
	dst = binary.AppendUvarint(dst, uint64(len(w.paid)))
	for _, p := range w.paid {
		dst = appendVarints(w.appendDebt(dst, p.debt), p.grant)
		if w.knowsRows {
			dst = appendVarints(dst, p.paidAt)
		}
	}
	return dst
}

func (w *Wallet) appendDebt(dst []byte, d debt) []byte {
	dst = appendVarints(binary.AppendUvarint(binary.AppendUvarint(dst, uint64(d.at)), uint64(d.tokens)), d.from, d.to)
	if w.knowsRows {
		dst = binary.AppendUvarint(codec.AppendString(dst, d.meter), uint64(d.row))
	}
	return dst
}

func (w *Wallet) readDebt(r *codec.Reader) debt {
	d := debt{at: r.Number(0, calendar.MaxTime), tokens: r.Number(1, api.MaxCost), from: r.Varint(), to: r.Varint()}
	if w.knowsRows {
		d.meter, d.row = strings.Clone(r.Text()), uint32(r.Uvarint())
	}
	return d
}

func (w *Wallet) readDebts(r *codec.Reader) {
	mostDebts, mostPayments := maxDebtsOfRows-len(w.debts), maxPayments-len(w.paid)
	if !w.knowsRows { // each item has them all
		w.debts, w.paid, mostDebts, mostPayments = nil, nil, maxDebts, maxRepayments
	}
	for range r.Number(0, uint64(mostDebts)) {
		w.debts = append(w.debts, w.readDebt(r))
	}
	for range r.Number(0, uint64(mostPayments)) {
		p := payment{debt: w.readDebt(r), grant: r.Varint()}
		if w.knowsRows {
			p.paidAt = r.Varint()
		}
		w.paid = append(w.paid, p)
	}
}

// readWallet reads an item after its type.
func (l *Ledger) readWallet(r *codec.Reader, knowsRows bool) {
	k := readKey(r)
	if r.Err() != nil {
		return
	}
	w := l.OpenWallet(k, nil, 0)
	defer l.CloseWallet(w)

	w.knowsRows, w.counter, w.period = knowsRows, r.Varint(), Period{r.Varint(), r.Varint(), r.Varint()}
	w.AllowanceUsed = r.Varint()
	if knowsRows {
		w.unsealed = r.Varint()
	}
	w.readDebts(r)
	for range r.Number(0, grantsPerItem) {
		g := grant{Grant: *wire.ReadGrant(r), isVoid: r.Byte() != 0, number: r.Varint(), lastUse: r.Varint(), endedAt: r.Varint()}
		g.spentInPeriod = r.Varint()
		if g.Amount > api.MaxCost || g.ExpiresAt > wire.MaxExpiry || min(g.Remaining(), g.spentInPeriod) < 0 ||
			g.spentInPeriod > g.Spent {
			r.Fail(codec.ErrMalformed)
			return
		}
		w.insert(g)
	}
}

func appendKey(dst []byte, k Key) []byte {
	return codec.AppendString(append(codec.AppendString(dst, k.Policy), codec.FlagIf(k.Pooled, 1)), k.Name)
}

func readKey(r *codec.Reader) Key {
	k := Account{strings.Clone(r.Text()), r.Byte() != 0}.Key(r.Text())
	if k.Name == "" || len(k.Name) > api.MaxKey {
		r.Fail(codec.ErrMalformed)
	}
	return k
}
