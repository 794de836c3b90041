package oracle

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file models the grants and the debts of a key. The rules are in docs/credits.md. The model has no bounds for
// their numbers, and moves one token at a time. Times are times of day.

// wallet has the grants and the debts of a key.
type wallet struct {
	grants []grant // oldest first; none is ever removed
	debts  []token // oldest first
	repaid []token // former debts, in the order of their payment

	start, end, allowance int64 // of the window in which it was last changed
	counter               int64 // the highest grant.number or grant.lastUse
	allowanceUsed         int64 // when a grant last paid, or 0 after a reset

	changed bool    // since it was loaded
	drawn   []token // likewise
}

// grant doesn't count what remains at its expiry as expired; see [grant.at].
type grant struct {
	wire.Grant
	earliest        int64 // time since it was added
	void, forgotten bool
	spentInWindow   int64
	lastUse         int64
	number          int64 // names it in receipts
}

// token is a token that the allowance hasn't covered.
type token struct {
	grant  int   // the index of the grant that has paid it, or noGrant
	window int64 // of a debt: the start of the window in which it was served, or 0 if that had ended
}

const (
	noGrant      = -1
	unknownGrant = -2 // a receipt names it, but the wallet doesn't have it
)

func (w wallet) clone() wallet {
	w.grants, w.debts, w.repaid = slices.Clone(w.grants), slices.Clone(w.debts), slices.Clone(w.repaid)
	w.changed, w.drawn = false, nil
	return w
}

func (g *grant) expiry() int64 { return cmp.Or(g.ExpiresAt*1e9, math.MaxInt64) }

// at returns the grant as callers see it at some time.
func (g *grant) at(now int64) *wire.Grant {
	seen := g.Grant
	if g.expiry() <= now {
		seen.Expired += seen.Remaining()
	}
	return &seen
}

func (w *wallet) balance(now int64) (tokens int64) {
	for _, g := range w.grants {
		tokens += g.at(now).Remaining()
	}
	return tokens
}

func (w *wallet) spentInWindow() (tokens int64) {
	for _, g := range w.grants {
		tokens += g.spentInWindow
	}
	return tokens
}

func (w *wallet) debt() int64 { return int64(len(w.debts)) }

// cutLast removes the last token of a window, if there is one.
func cutLast(tokens *[]token, window int64) (_ token, found bool) {
	for i, t := range slices.Backward(*tokens) {
		if t.window == window {
			*tokens = slices.Delete(*tokens, i, i+1)
			return t, true
		}
	}
	return token{}, false
}

// spendOne spends a token of the grant that expires first, or else of the oldest. It returns that grant, or noGrant.
func (w *wallet) spendOne(now int64) int {
	first := noGrant
	for i, g := range w.grants {
		if g.at(now).Remaining() > 0 && (first == noGrant || g.expiry() < w.grants[first].expiry()) {
			first = i
		}
	}
	if first != noGrant {
		g := &w.grants[first]
		if g.lastUse != w.counter {
			w.counter++
		}
		g.Spent, g.spentInWindow, g.lastUse = g.Spent+1, g.spentInWindow+1, w.counter
	}
	return first
}

// hasGotBack reports whether a refund without a receipt must have returned a token.
func (w *wallet) hasGotBack(t token) bool {
	if t.grant == unknownGrant {
		return false
	}
	if t.grant != noGrant {
		return w.grants[t.grant].Spent == 0 && !w.grants[t.grant].forgotten
	}
	isLike := func(debt token) bool { return debt.window == t.window }
	return t.window >= w.start && !slices.ContainsFunc(slices.Concat(w.debts, w.repaid), isLike)
}

// returnOne returns a token to a grant, and returns 1 if it can be spent again.
func (g *grant) returnOne(now int64, ofWindow bool) (usable int64) {
	if g.forgotten || g.Spent == 0 {
		return 0
	}
	if g.Spent--; ofWindow {
		g.spentInWindow--
	}
	switch g.spentInWindow = max(0, min(g.spentInWindow, g.Spent)); {
	case g.void:
		g.Voided++
	case g.expiry() <= now:
		g.Expired++
	default:
		return 1
	}
	return 0
}

// believeListing is for a correction of the clock, because a machine ends and forgets grants whenever it gets to them.
// It checks that both were allowed at the latest time so far.
func (w *wallet) believeListing(listed []api.Grant, now, latest int64) error {
	const remembered = 90 * 24 * time.Hour
	for i := range slices.Backward(w.grants) { // a newer grant may have the id of a forgotten one
		g := &w.grants[i]
		g.earliest = min(g.earliest, now)
		k := slices.IndexFunc(listed, func(l api.Grant) bool { return l.ID == g.ID })
		if g.forgotten = k < 0; g.forgotten {
			if g.Grant, g.spentInWindow = *g.at(latest), 0; g.Remaining() > 0 || latest-g.earliest < int64(remembered) {
				return fmt.Errorf("the grant %+v is lost", g.Grant)
			}
			continue
		}
		if g.expiry() <= latest {
			g.Expired = listed[k].Expired
		}
		listed = slices.Delete(listed, k, k+1)
	}
	return nil
}
