package ledger

import (
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/internal/wire"
)

// wallets holds the wallets that are not empty.
type wallets struct {
	// Their order depends only on the log, and snapshots keep it. So all replicas sweep alike.
	stripes [table.Stripes][]*Wallet
	places  map[Key]int // in its stripe

	sweptStripe, sweptPlace int

	// epoch counts the captures. A capture may share a wallet of an earlier epoch, so that is copied before it changes.
	epoch uint64
}

// The memory that a wallet and its parts count for, without their strings.
const (
	walletBytes    = 400
	grantBytes     = 144
	repaymentBytes = 40
)

// GrantBytes returns the most memory that a new grant counts for.
func GrantBytes(key string, g *wire.Grant) int {
	return walletBytes + len(key) + grantBytes + len(g.ID) + len(g.Reason)
}

// Wallet returns a key's wallet for reading, or nil.
func (l *Ledger) Wallet(k Key) *Wallet {
	if i, ok := l.wallets.places[k]; ok {
		return l.wallets.stripes[table.StripeOf(k.Hash)][i]
	}
	return nil
}

// WalletKeys returns the keys of an account's wallets in one of the stripes of package table, sorted. If tag isn't
// "", they must have it.
func (l *Ledger) WalletKeys(a Account, tag string, stripe int) (keys []string) {
	for _, w := range l.wallets.stripes[stripe] {
		if w.key.Account == a && (tag == "" || api.Tag(w.key.Name) == tag) {
			keys = append(keys, w.key.Name)
		}
	}
	slices.Sort(keys)
	return keys
}

// OpenWallet returns a key's wallet as of a time of day, for changes until [Ledger.CloseWallet]. If the caller has
// looked it up since the last capture, found saves doing that again.
func (l *Ledger) OpenWallet(k Key, found *Wallet, now int64) *Wallet {
	ws, w := &l.wallets, found
	if w == nil || w.epoch != ws.epoch || w.isEmpty() {
		w = l.Wallet(k)
	}
	switch {
	case w == nil:
		k.Name = strings.Clone(k.Name)
		w = &Wallet{key: k, epoch: ws.epoch}
		l.addWallet(w)
	case w.epoch != ws.epoch:
		w = w.clone()
		w.epoch, ws.stripes[table.StripeOf(k.Hash)][ws.places[k]] = ws.epoch, w
	}
	w.advance(now)
	return w
}

// CloseWallet counts the memory of a changed wallet, or deletes it if it is empty.
func (l *Ledger) CloseWallet(w *Wallet) {
	bytes := walletBytes + len(w.key.Name) + grantBytes*(len(w.live)+len(w.ended)) + repaymentBytes*len(w.repaid) + w.texts
	if w.isEmpty() {
		l.removeWallet(w)
	} else if bytes != w.bytes {
		l.count(w.key.Account, bytes-w.bytes)
		w.bytes = bytes
	}
}

func (l *Ledger) addWallet(w *Wallet) {
	ws, stripe := &l.wallets, &l.wallets.stripes[table.StripeOf(w.key.Hash)]
	if ws.places == nil {
		ws.places = map[Key]int{}
	}
	ws.places[w.key], *stripe = len(*stripe), append(*stripe, w)
	l.count(w.key.Account, w.bytes)
}

// removeWallet gives w's place to the last wallet of its stripe.
func (l *Ledger) removeWallet(w *Wallet) {
	ws, stripe := &l.wallets, &l.wallets.stripes[table.StripeOf(w.key.Hash)]
	i, last := ws.places[w.key], len(*stripe)-1
	(*stripe)[i], ws.places[(*stripe)[last].key] = (*stripe)[last], i
	*stripe = slices.Delete(*stripe, last, last+1)
	delete(ws.places, w.key)
	l.count(w.key.Account, -w.bytes)
}

// removeWallets removes the wallets for which drop returns true.
func (l *Ledger) removeWallets(drop func(*Wallet) bool) {
	for i := range l.wallets.stripes {
		for _, w := range slices.Backward(l.wallets.stripes[i]) {
			if drop(w) {
				l.removeWallet(w)
			}
		}
	}
}

// sweepWallets brings about budget wallets up to date. That only frees memory.
func (l *Ledger) sweepWallets(now int64, budget int) {
	ws := &l.wallets
	for budget = min(budget, len(ws.places)+table.Stripes); budget > 0 && len(ws.places) > 0; budget-- {
		stripe := ws.stripes[ws.sweptStripe]
		if ws.sweptPlace >= len(stripe) {
			ws.sweptStripe, ws.sweptPlace = (ws.sweptStripe+1)%table.Stripes, 0
		} else if w := stripe[ws.sweptPlace]; w.isBehind(now) {
			l.CloseWallet(l.OpenWallet(w.key, w, now))
		} else {
			ws.sweptPlace++
		}
	}
}

// divideWallets is the part of [Ledger.Divide] for wallets.
func (l *Ledger) divideWallets(to *Ledger, moves func(a Account, key string) bool) {
	to.wallets.epoch = l.wallets.epoch
	l.removeWallets(func(w *Wallet) bool {
		moved := moves(w.key.Account, w.key.Name)
		if moved {
			to.addWallet(w)
		}
		return moved
	})
}
