package accounting

import (
	"strconv"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// With warn_at, a key gets a warning when it has used a share of its total: the limit, plus the credits that it has or has
// spent in this window. Open reservations don't count, because a generous estimate would use up the window's only warning.
//
// The ledger remembers each threshold that was reached, for the limit's window or period. So it warns once, even if the
// level goes up and down or the leader changes; rearm.go has the exceptions. These records need no room, because only a key
// with a bucket gets them.
//
// A key without an allowance lives on a pack of credits, which no window renews. Its share and its warnings last as long as that.

// packPer takes the place of a limit's period in the warnings for a pack, and packQuiet is how many nanoseconds they last at most.
const packPer, packQuiet = -1, 90 * uint64(calendar.Day)

// deniedPercent is the least that a key must have used for a denial to count as 100%. With less, the take was just too large.
const deniedPercent = 75

// share is what a key or a pool has used of one limit.
type share struct {
	used, total int64
	earlier     int64 // how much more of both a pack has than this window; less if that has used up other packs
	hasCredits  bool  // some are left
}

func (bk *Accounts) shareOf(b *bucket.Bucket, i int) share {
	earlier, excess := int64(0), b.Levels[i].Excess
	if bk.livesOnPack(b, i) {
		excess = 0 // it is from an allowance that the key no longer has
		if w := bk.ledger.Wallet(keyOfBucket(b)); w != nil {
			earlier = w.SpentOfPack(b.At.Wall) - bk.spentInPeriod(w, b.Set.Limits[i].Calendar().Start(b.At.Wall))
		}
	}
	total := b.Total(i) + earlier
	used := total - b.Left(i) + excess - bk.estimatesInLevel(b, i)
	return share{used, total, earlier, b.DrawsOnCredits(i) && b.Credits.Balance != 0}
}

func (bk *Accounts) livesOnPack(b *bucket.Bucket, i int) bool {
	return i >= 0 && b.DrawsOnCredits(i) && b.Set.Limits[i].Burst == 0 && formats.CommittedWarnings.In(bk.store.Format)
}

// estimatesInLevel returns what limit i would get back if b's open reservations were canceled. Overage would go first.
func (bk *Accounts) estimatesInLevel(b *bucket.Bucket, i int) int64 {
	tokens := bk.store.Estimated(b, i)
	if tokens == 0 || !b.Set.IsBilled(i) || !isKeysOwn(b) || !formats.CommittedWarnings.In(bk.store.Format) {
		return tokens
	}
	return max(0, tokens-bk.ledger.LatestOverage(keyOfBucket(b), b.Set.MeterOf(i).Name, b.At.Wall))
}

func (sh share) reaches(percent int64) bool {
	if percent == 100 && sh.hasCredits { // after a downgrade, it can be above its total
		return false
	}
	return sh.used >= tokensOf(percent, sh.total)
}

func tokensOf(percent, total int64) int64 { return (total*percent + 99) / 100 }

// warnedKey returns the key that has the warnings of limit i of b, and the one that they show.
func warnedKey(b *bucket.Bucket, i int) (key, shown string) {
	if i >= b.Set.KeyLimits {
		return bucket.KeyInSlotOfPool(b.Set.Policy), ""
	}
	return b.Key, b.Key
}

// WarnOfDenial emits the warnings for a denial by the exhausted limits of b.
func (bk *Accounts) WarnOfDenial(b *bucket.Bucket, exhausted bucket.LimitMask) {
	if formats.DenialWarnings.In(bk.store.Format) && !b.Set.Acts {
		bk.warnIfReached(b, exhausted)
	}
}

// warnIfReached emits the warnings that are due for b.
func (bk *Accounts) warnIfReached(b *bucket.Bucket, exhausted bucket.LimitMask) {
	if b.Set.HidesPlan && formats.DenialWarnings.In(bk.store.Format) { // its limits are the policy's, whatever plan the key had
		return
	}
	for n := range b.Set.Warnings {
		w := &b.Set.Warnings[n]
		bk.warnOfLimit(b, w, exhausted.Has(w.Limit))
	}
}

func (bk *Accounts) warnOfLimit(b *bucket.Bucket, w *bucket.Warning, isExhausted bool) {
	s, i := b.Set, w.Limit
	key, shown := warnedKey(b, i)
	sh := bk.shareOf(b, i)
	if sh.used <= 0 || store.IsOverflowKey(key) || s.Closed.Has(i) {
		return
	}
	if formats.TrueWarnings.In(bk.store.Format) {
		isExhausted = isExhausted && sh.reaches(deniedPercent)
	}
	for _, percent := range w.Percents {
		reached := sh.reaches(int64(percent)) || percent == 100 && isExhausted
		if !reached || percent == 100 && bk.hasOnlyWaited(b, w, sh) || !bk.Keeper().ClaimWarning(b, w, percent, key, sh.total) {
			continue
		}
		if percent == 100 && formats.TrueWarnings.In(bk.store.Format) {
			now := bk.store.Now()
			bk.ledger.SetWarned(ledgerKeyOf(b, w), warningID(s, w, ledger.UsedAtFull), sh.used-sh.earlier, now.Timestamp, quietAfter(b, i, percent, now))
		}
		bk.emit(s, api.Event{
			Type: api.EventWarning, Policy: s.Policy, Key: strings.Clone(shown), LimitName: s.Names[i],
			Threshold: strconv.Itoa(int(percent)) + "%", Used: sh.used, Limit: sh.total, Unit: w.Unit,
		})
	}
}

// hasOnlyWaited reports whether a key has used no more since its last warning of 100%. A top-up that is too small for its take
// must not cause another.
func (bk *Accounts) hasOnlyWaited(b *bucket.Bucket, w *bucket.Warning, sh share) bool {
	id := warningID(b.Set, w, ledger.UsedAtFull)
	return formats.TrueWarnings.In(bk.store.Format) && bk.ledger.HasWarned(ledgerKeyOf(b, w), id, sh.used-sh.earlier, bk.store.Now())
}

func warningID(s *bucket.Set, w *bucket.Warning, percent uint8) ledger.Warning {
	return ledger.Warning{Limit: s.Names[w.Limit], Percent: int64(percent), Per: int64(s.Limits[w.Limit].Per)}
}

func (lk ledgerKeeper) ClaimWarning(b *bucket.Bucket, w *bucket.Warning, percent uint8, key string, total int64) bool {
	s, k, now := b.Set, KeyOf(b.Set, key), lk.store.Now()
	if lk.livesOnPack(b, w.Limit) {
		id := ledger.Warning{Limit: s.Names[w.Limit], Percent: int64(percent), Per: packPer}
		if lk.ledger.IsQuiet(k, id, now) {
			return false
		}
		lk.ledger.SetWarned(k, id, total, now.Timestamp, ledger.Quiet{Nanos: packQuiet})
		return true
	}
	hasWarned := func(percent uint8) bool {
		if formats.TrueWarnings.In(lk.store.Format) {
			return lk.ledger.IsQuiet(k, warningID(s, w, percent), now)
		}
		return lk.ledger.HasWarned(k, warningID(s, w, percent), total, now)
	}
	// A warning from before the ledger has no percentage, and stands for the first one.
	if hasWarned(percent) || percent == w.Percents[0] && hasWarned(0) {
		return false
	}
	lk.ledger.SetWarned(k, warningID(s, w, percent), total, now.Timestamp, quietAfter(b, w.Limit, percent, now))
	return true
}

// quietAfter returns for how long a warning isn't repeated. If the billing day has moved, a level has the tokens of several
// windows. The warning then lasts until enough of them have ended to take the level below it.
func quietAfter(b *bucket.Bucket, i int, percent uint8, now algorithm.Moment) ledger.Quiet {
	l, level := &b.Set.Limits[i], &b.Levels[i]
	quiet := ledger.QuietAfter(l, now, uint64(int64(l.Per)-level.Age))
	if !level.HasMoves() {
		return quiet
	}
	room := l.Burst - tokensOf(int64(percent), l.Burst) + 1
	if wait := l.Wait(level, now, room, 0); wait != 0 && wait != algorithm.Never {
		quiet.End = now.Wall + int64(wait)
	}
	return quiet
}
