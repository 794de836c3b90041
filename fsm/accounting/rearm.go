package accounting

import (
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// A threshold that has warned can warn again before its window ends:
//
//   - after a reset;
//   - after a plan has begun a new period or, from format 13 on, after a moved billing day has come;
//   - after a top-up or a larger limit has taken the share below it. The ledger remembers the total of each warning, and
//     an operation compares that with its bucket before it charges anything, because a charge may undo the fall.
//
// A refund alone doesn't count, or a key that hovers at a threshold would warn with each take. Up to format 4, any growth
// of the total counts, and nothing else.

// rearm forgets those warnings of b that may come again. No operation has changed b's levels yet.
func (bk *Accounts) rearm(b *bucket.Bucket) {
	if !formats.TrueWarnings.In(bk.store.Format) {
		return
	}
	for n := range b.Set.Warnings {
		w := &b.Set.Warnings[n]
		if b.Edit != bucket.Unedited && bk.beginsPeriod(b, w.Limit) {
			bk.ledger.ForgetWarnings(keyOfBucket(b), func(id ledger.Warning) bool { return id.Limit == b.Set.Names[w.Limit] })
		}
		if b.Levels[w.Limit].HasMoves() && formats.FullMonths.In(bk.store.Format) {
			untilNextMonth := ledger.QuietAfter(&b.Set.Limits[w.Limit], b.At, 0)
			bk.ledger.ShortenWarnings(ledgerKeyOf(b, w), b.Set.Names[w.Limit], untilNextMonth)
		}
		if !b.Set.HidesPlan { // its limits are the policy's, and the return of the key's plan must not look like growth
			bk.rearmIfGrown(b, w)
		}
		if bk.livesOnPack(b, w.Limit) {
			bk.rearmPack(b, w.Limit, 2)
		}
	}
}

// beginsPeriod reports whether the edit of b gives limit i its whole allowance.
func (bk *Accounts) beginsPeriod(b *bucket.Bucket, i int) bool {
	l := &b.Set.Limits[i]
	if !l.IsOfPlan || !b.Place.Found {
		return false
	}
	old := bk.store.SetAt(b.Place).Current()
	j := old.IndexOf(b.Set.Names[i])
	return j >= 0 && l.StartsPeriod(&old.Limits[j], b.At, bk.store.Format) && b.Levels[i].BeganPeriod()
}

func (bk *Accounts) rearmIfGrown(b *bucket.Bucket, w *bucket.Warning) {
	bk.ledger.NoteTotal(ledgerKeyOf(b, w), warningID(b.Set, w, 0), b.Total(w.Limit), func(percent int64) bool {
		if percent == 0 {
			percent = int64(w.Percents[0])
		}
		return !bk.shareOf(b, w.Limit).reaches(percent)
	})
}

// rearmPack forgets the warnings for a pack of which limit i has used less than their share divided by n. After a top-up, n is 1.
// Otherwise it is 2, which notices the next pack, but not a key that hovers at a threshold.
func (bk *Accounts) rearmPack(b *bucket.Bucket, i int, n int64) {
	sh := bk.shareOf(b, i)
	bk.ledger.ForgetWarnings(keyOfBucket(b), func(id ledger.Warning) bool { return id.Per == packPer && !sh.reaches(id.Percent/n) })
}

// noteRefundedCredits keeps the credits that return from an earlier window from looking like a top-up.
func (bk *Accounts) noteRefundedCredits(b *bucket.Bucket) {
	for n := range b.Set.Warnings {
		w := &b.Set.Warnings[n]
		if b.DrawsOnCredits(w.Limit) && !b.Set.HidesPlan && formats.TrueWarnings.In(bk.store.Format) {
			bk.ledger.NoteTotal(keyOfBucket(b), warningID(b.Set, w, 0), b.Total(w.Limit), func(int64) bool { return false })
		}
	}
}

// lowerWarnedTotals tells the ledger of credits that have expired or were voided, so that a smaller top-up still counts
// as growth. From format 5 on, rearm has done that.
func (bk *Accounts) lowerWarnedTotals(b *bucket.Bucket) {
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

// ResetWarnings forgets the warnings of b's key, also for limits that it doesn't have right now.
func (bk *Accounts) ResetWarnings(b *bucket.Bucket) {
	if formats.TrueWarnings.In(bk.store.Format) {
		bk.ledger.ForgetWarnings(keyOfBucket(b), func(id ledger.Warning) bool {
			return b.Set.IndexOf(id.Limit) < b.Set.KeyLimits // a key may have the name under which the pool warns
		})
	}
}

// ledgerKeyOf returns the key whose records have a warning of b.
func ledgerKeyOf(b *bucket.Bucket, w *bucket.Warning) ledger.Key {
	if key, _ := warnedKey(b, w.Limit); key != b.Key {
		return KeyOf(b.Set, key)
	}
	return keyOfBucket(b)
}
