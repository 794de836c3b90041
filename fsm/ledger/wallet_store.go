package ledger

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// The memory that a wallet and its parts count for, without their strings.
const (
	walletBytes    = 400
	grantBytes     = 144
	repaymentBytes = 40
	paymentBytes   = 80 // also for a debt; from format 5 on
)

// GrantBytes returns the most memory that a new grant counts for.
func GrantBytes(key string, g *wire.Grant) int {
	return walletBytes + len(key) + grantBytes + len(g.ID) + len(g.Reason)
}

func (w *Wallet) size() int {
	bytes := walletBytes + len(w.key.Name) + grantBytes*(len(w.live)+len(w.ended)) + w.texts
	if w.knowsRows {
		return bytes + paymentBytes*(len(w.paid)+len(w.debts))
	}
	return bytes + repaymentBytes*len(w.paid)
}

// Wallet returns a key's wallet for reading, or nil.
func (l *Ledger) Wallet(k Key) *Wallet { return l.wallets.get(k) }

// HasWallets reports whether any key has one.
func (l *Ledger) HasWallets() bool { return len(l.wallets.places) > 0 }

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

// Debtors returns the keys with a debt in one of the stripes of package table.
func (l *Ledger) Debtors(stripe int) (keys []Key) {
	for _, w := range l.wallets.stripes[stripe] {
		if len(w.debts) > 0 {
			keys = append(keys, w.key)
		}
	}
	return keys
}

// OpenWallet returns a key's wallet as of a time of day, for changes until [Ledger.CloseWallet]. If the caller has
// looked it up since the last capture, found saves doing that again.
func (l *Ledger) OpenWallet(k Key, found *Wallet, now int64) *Wallet {
	return l.wallets.open(l, k, found, now)
}

// CloseWallet counts the memory of a changed wallet, or deletes it if it is empty.
func (l *Ledger) CloseWallet(w *Wallet) { l.wallets.close(l, w) }
