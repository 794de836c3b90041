package accounting

import (
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/meter"
	"github.com/rlstore/rlstore/internal/wire"
)

// The level of a billed limit stands for one window: the current one, or the last one that a take waits for. The rows know the
// allowances of the others; see [ledger.Ledger.Room]. A take changes a level and its row alike. After anything else, the row
// must learn what the level has used.

// hasAllowances reports whether a meter of b follows a billed limit with windows, and its rows are the key's own.
func hasAllowances(b *bucket.Bucket, mt *meter.Meter) bool {
	s, i := b.Set, mt.LimitIndex
	return s.IsBilled(i) && s.Limits[i].Algorithm.Traits().Calendar && !s.Closed.Has(i) && isKeysOwn(b)
}

// noteAllowances tells the rows of b's key what its levels have used, and on which plan.
func (bk *Accounts) noteAllowances(b *bucket.Bucket) {
	for j := range b.Set.Meters {
		if mt := &b.Set.Meters[j]; hasAllowances(b, mt) {
			bk.noteLevel(b, mt, mt.Allowances != nil)
			bk.notePlan(b, mt)
		}
	}
}

// noteOwnWindows is needed after a take, too, because the rows of [meter.Meter.Allowances] count none.
func (bk *Accounts) noteOwnWindows(b *bucket.Bucket) {
	for j := range b.Set.Meters {
		if mt := &b.Set.Meters[j]; mt.Allowances != nil && isKeysOwn(b) {
			bk.noteLevel(b, mt, true)
		}
	}
}

// noteLevel notes the window that the level of a meter stands for.
func (bk *Accounts) noteLevel(b *bucket.Bucket, mt *meter.Meter, addsRow bool) {
	if i := mt.LimitIndex; b.HasMovedOn(i) {
		bk.noteDebt(b, mt)
	} else {
		used := b.Set.Limits[i].Used(&b.Levels[i], b.At.Timestamp) + min(0, b.Levels[i].Tokens)
		bk.noteWindow(b, mt, b.At.Wall, used, addsRow)
	}
}

// noteDebt notes the last window that the debt of a level reaches, if it has one.
func (bk *Accounts) noteDebt(b *bucket.Bucket, mt *meter.Meter) {
	ahead, used := b.LastWindow(mt.LimitIndex)
	if at, ok := b.Set.Limits[mt.LimitIndex].Calendar().NthStart(b.At.Wall, ahead); ok && ahead > 0 {
		bk.noteWindow(b, mt, at, used, true)
	}
}

func (bk *Accounts) noteWindow(b *bucket.Bucket, mt *meter.Meter, at, used int64, addsRow bool) {
	k, rows := keyOfBucket(b), mt.OfAllowances()
	if addsRow && used > 0 {
		bk.ledger.OpenAllowance(k, rows, at, b.At.Wall)
	}
	bk.ledger.NoteAllowance(k, rows, at, used)
}

func (bk *Accounts) notePlan(b *bucket.Bucket, mt *meter.Meter) {
	if b.Set.DescribesRows() && hasAllowances(b, mt) {
		bk.ledger.NotePlan(keyOfBucket(b), mt.OfAllowances(), b.At.Wall, b.Set.Overage.Has(mt.LimitIndex))
	}
}

// noteSkippedWindows notes the windows that b's levels have just left for a take that waits.
func (bk *Accounts) noteSkippedWindows(b *bucket.Bucket) {
	for j := range b.Set.Meters {
		mt := &b.Set.Meters[j]
		if !hasAllowances(b, mt) || !b.HasMovedOn(mt.LimitIndex) {
			continue
		}
		before := &bk.bucket
		bk.View(before, b.Edition, b.Key, b.Place.Hash)
		from, _ := before.LastWindow(mt.LimitIndex)
		to, _ := b.LastWindow(mt.LimitIndex)
		if !before.HasMovedOn(mt.LimitIndex) {
			bk.noteLevel(before, mt, true)
		}
		if from < to {
			bk.noteDebt(before, mt)
		}
	}
}

// noteReset tells the rows of b's key that its levels are about to be filled.
func (bk *Accounts) noteReset(b *bucket.Bucket) {
	for j := range b.Set.Meters {
		if mt := &b.Set.Meters[j]; hasAllowances(b, mt) {
			bk.noteWindow(b, mt, b.At.Wall, 0, false)
		}
	}
}

// useRoom charges tokens to the allowance of a window that the level of a meter doesn't stand for. It returns how many
// have fit. The caller must post them.
func (bk *Accounts) useRoom(k ledger.Key, mt *meter.Meter, at, tokens int64) int64 {
	if k.Name == "" { // the keys of a shared row have many allowances
		return 0
	}
	tokens = min(tokens, bk.ledger.Room(k, mt.OfAllowances(), at))
	if mt.Allowances != nil {
		bk.ledger.Lend(k, mt.Allowances, at, tokens)
	}
	return tokens
}

// freeRoom is the inverse of [Accounts.useRoom].
func (bk *Accounts) freeRoom(k ledger.Key, mt *meter.Meter, at, tokens int64) {
	if mt.Allowances != nil && k.Name != "" {
		bk.ledger.Unlend(k, mt.Allowances, at, tokens)
	}
}

// IsReserved reports whether a key has an open reservation from a window. Its commit needs the row, even if that is no longer kept.
func (bk *Accounts) IsReserved(a ledger.Account, key string, w *meter.Window) bool {
	if !bk.hasPostings() || bk.store.Holds.Len() == 0 {
		return false
	}
	return bk.store.Holds.Any(bucket.Probe(a.Policy, a.Pooled).NameOf(key), func(h *bucket.Hold) bool {
		return h.Kind == wire.Reserve && w.Contains(bk.madeAt(h))
	})
}

// giveToMovedOn is [Accounts.giveBack] for a level that a take has moved on. It can only take back the tokens of its last window.
// Any others would let that window serve more than its limit, so they stay with their rows.
func (bk *Accounts) giveToMovedOn(b *bucket.Bucket, i int, back *ledger.Returned, at int64) (given int64) {
	tokens, at := forLaterWindow(b, i, back, at)
	mt := b.Set.MeterOf(i)
	if mt == nil || !hasAllowances(b, mt) {
		return bk.giveToLastWindow(b, i, nil, at, tokens)
	}
	bk.freeRoom(keyOfBucket(b), mt, b.At.Wall, back.ToCurrentAllowance)
	bk.ledger.Unlend(keyOfBucket(b), mt.OfAllowances(), at, back.ToNextAllowance)
	return bk.giveToLastWindow(b, i, mt, at, tokens)
}

// forLaterWindow returns the tokens of a refund that a later window of limit i may have paid, and a time of day in that window.
func forLaterWindow(b *bucket.Bucket, i int, back *ledger.Returned, postedAt int64) (tokens, at int64) {
	if back.ToNextAllowance == 0 {
		return back.ToOwnAllowance, postedAt
	}
	at, _ = b.Set.Limits[i].Calendar().NthStart(b.At.Wall, 1)
	return back.ToNextAllowance, at
}

// giveToLastWindow gives tokens to limit i if a time of day is in the last window that it owes. mt is nil if it has no rows.
func (bk *Accounts) giveToLastWindow(b *bucket.Bucket, i int, mt *meter.Meter, at, tokens int64) (given int64) {
	last, used := b.LastWindow(i)
	if b.Set.Limits[i].Calendar().Count(b.At.Wall, max(at, b.At.Wall)) != last {
		return 0
	}
	before := b.Levels[i].Tokens
	given = b.Refund(i, min(tokens, used))
	if tokens >= used && mt != nil {
		bk.moveBack(b, mt, at, before)
	}
	return given
}

// moveBack lets a level stand for the last window that is still in use, now that nothing waits for the one at a time of day. So the
// key gets back what the wait has skipped. The level keeps at least some tokens.
func (bk *Accounts) moveBack(b *bucket.Bucket, mt *meter.Meter, from, least int64) {
	l, level := &b.Set.Limits[mt.LimitIndex], &b.Levels[mt.LimitIndex]
	at, used := bk.ledger.LastUsed(keyOfBucket(b), mt.OfAllowances(), b.At.Wall, from)
	if ahead := l.Calendar().Count(b.At.Wall, at); ahead > 0 {
		level.Tokens = max(least, -(ahead-1)*l.Burst-min(used, l.Burst))
	} else {
		*level = l.WithUsed(min(used, algorithm.MaxBurst), b.At)
	}
}
