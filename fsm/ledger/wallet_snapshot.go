package ledger

import (
	"encoding/binary"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/internal/codec"
	"github.com/rlstore/rlstore/internal/wire"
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
const grantsPerItem = 64

// items iterates over the items of w, which share one buffer.
func (w *Wallet) items(yield func([]byte) bool) {
	item := append(codec.AppendString(append(make([]byte, 0, 256), itemWallet), w.key.Policy), codec.FlagIf(w.key.Pooled, 1))
	item = appendVarints(codec.AppendString(item, w.key.Name), w.counter, w.period.Start, w.period.End, w.period.Allowance,
		w.AllowanceUsed)
	item = append(item, byte(len(w.debts)))
	for _, d := range w.debts {
		item = appendDebt(item, d)
	}
	item = binary.AppendUvarint(item, uint64(len(w.repaid)))
	for _, r := range w.repaid {
		item = appendVarints(appendDebt(item, r.debt), r.grant)
	}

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
	}
}

func appendDebt(dst []byte, d debt) []byte {
	return appendVarints(binary.AppendUvarint(binary.AppendUvarint(dst, uint64(d.at)), uint64(d.tokens)), d.from, d.to)
}

func readDebt(r *codec.Reader) debt {
	return debt{r.Number(0, calendar.MaxTime), r.Number(1, api.MaxCost), r.Varint(), r.Varint()}
}

// readWallet reads an item after its type.
func (l *Ledger) readWallet(r *codec.Reader) {
	k := Account{strings.Clone(r.Text()), r.Byte() != 0}.Key(r.Text())
	if k.Name == "" || len(k.Name) > api.MaxKey {
		r.Fail(codec.ErrMalformed)
		return
	}
	w := l.OpenWallet(k, nil, 0)
	defer l.CloseWallet(w)

	w.counter, w.period, w.debts, w.repaid = r.Varint(), Period{r.Varint(), r.Varint(), r.Varint()}, nil, nil
	w.AllowanceUsed = r.Varint()
	for range r.Number(0, maxDebts) {
		w.debts = append(w.debts, readDebt(r))
	}
	for range r.Number(0, maxRepayments) {
		w.repaid = append(w.repaid, repayment{readDebt(r), r.Varint()})
	}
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

// walletCapture is the part of a [Capture] for wallets.
type walletCapture struct {
	all                     []*Wallet
	sweptStripe, sweptPlace int
}

func (ws *wallets) capture() walletCapture {
	ws.epoch++
	return walletCapture{slices.Concat(ws.stripes[:]...), ws.sweptStripe, ws.sweptPlace}
}

func (c *walletCapture) write(write func(item []byte)) {
	write(binary.AppendUvarint([]byte{itemWalletCursor, byte(c.sweptStripe)}, uint64(c.sweptPlace)))
	for _, w := range c.all {
		for item := range w.items {
			write(item)
		}
	}
}

// copyWalletsTo is the part of [Ledger.CopyTo] for wallets.
func (l *Ledger) copyWalletsTo(choose func(a Account, key string) *Ledger, copied func() error) error {
	for stripe := range table.Stripes {
		for _, w := range l.wallets.stripes[stripe] {
			for item := range w.items {
				choose(w.key.Account, w.key.Name).readWallet(codec.NewReader(item[1:]))
				if err := copied(); err != nil {
					return err
				}
			}
		}
	}
	return nil
}
