package books

import (
	"strconv"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/formats"
)

// With warn_at, a key gets a warning when it has used a share of its total: the limit, plus the credits that it has or has
// spent in this window. Open reservations don't count, because a generous estimate would use up the window's only warning.
//
// The ledger remembers each threshold that was reached, for the limit's window or period. So it warns once, even if the
// level goes up and down or the leader changes, until the total grows. These records need no room, because only a key
// with a bucket gets them.

// WarnOfDenial emits the warnings for a denial by the exhausted limits of b. That counts as 100%, unless the key has used
// nothing.
func (bk *Books) WarnOfDenial(b *bucket.Bucket, exhausted bucket.LimitMask) {
	if formats.DenialWarnings.In(bk.store.Format) {
		bk.warnIfReached(b, exhausted)
	}
}

// warnIfReached emits the warnings that are due for b.
func (bk *Books) warnIfReached(b *bucket.Bucket, exhausted bucket.LimitMask) {
	if b.Set.Acts && formats.DenialWarnings.In(bk.store.Format) { // its limits are the policy's, whatever plan the key had
		return
	}
	for n := range b.Set.Warnings {
		w := &b.Set.Warnings[n]
		bk.warnOfLimit(b, w, exhausted.Has(w.Limit))
	}
}

func (bk *Books) warnOfLimit(b *bucket.Bucket, w *bucket.Warning, isExhausted bool) {
	s, i := b.Set, w.Limit
	key, shown := b.Key, b.Key
	if i >= s.KeyLimits {
		key, shown = bucket.KeyInSlotOfPool(s.Policy), ""
	}
	total := b.Total(i)
	used := total - b.Left(i) + b.Levels[i].Excess - bk.store.Estimated(b, i)
	if used <= 0 || store.IsOverflowKey(key) {
		return
	}
	for _, percent := range w.Percents {
		reached := used >= (total*int64(percent)+99)/100
		if percent == 100 {
			hasCredits := b.DrawsOnCredits(i) && b.Credits.Balance != 0 // after a downgrade, it can be above its total
			reached = isExhausted || reached && !hasCredits
		}
		if !reached || !bk.Keeper().ClaimWarning(s, w, percent, key, total) {
			continue
		}
		bk.emit(s, api.Event{
			Type: api.EventWarning, Policy: s.Policy, Key: strings.Clone(shown), LimitName: s.Names[i],
			Threshold: strconv.Itoa(int(percent)) + "%", Used: used, Limit: total, Unit: w.Unit,
		})
	}
}

func warningID(s *bucket.Set, w *bucket.Warning, percent uint8) ledger.Warning {
	return ledger.Warning{Limit: s.Names[w.Limit], Percent: int64(percent), Per: int64(s.Limits[w.Limit].Per)}
}

func (lk ledgerKeeper) ClaimWarning(s *bucket.Set, w *bucket.Warning, percent uint8, key string, total int64) bool {
	k, now := KeyOf(s, key), lk.store.Now()
	if lk.ledger.HasWarned(k, warningID(s, w, percent), total, now) {
		return false
	}
	// A warning from before the ledger has no percentage, and stands for the first one.
	if percent == w.Percents[0] && lk.ledger.HasWarned(k, warningID(s, w, 0), total, now) {
		return false
	}
	l := &s.Limits[w.Limit]
	lk.ledger.SetWarned(k, warningID(s, w, percent), total, now.Stamp, ledger.QuietAfter(l, now, l.Per))
	return true
}

// lowerWarnedTotals tells the ledger of credits that have expired or were voided, so that a smaller top-up still counts
// as growth.
func (bk *Books) lowerWarnedTotals(b *bucket.Bucket) {
	for n := range b.Set.Warnings {
		w := &b.Set.Warnings[n]
		if !b.DrawsOnCredits(w.Limit) || b.Set.Acts {
			continue
		}
		for _, percent := range w.Percents {
			bk.ledger.HasWarned(keyOfBucket(b), warningID(b.Set, w, percent), b.Total(w.Limit), b.At)
		}
	}
}
