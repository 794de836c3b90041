package accounting

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/meter"
	"github.com/rlstore/rlstore/internal/wire"
)

// rowsOf returns under which key the ledger records op. A key shares the rows for overflow only if it has no bucket
// of its own, and the ledger doesn't know it. So the ledger may grow when the memory is full, but only by the kept
// windows of the keys that it has.
func (bk *Accounts) rowsOf(op *bucket.Op, overflow bool) ledger.Key {
	k := ledger.Key{Account: accountOf(op.Set), Name: op.Key, Hash: op.BucketHash}
	if overflow && !bk.ledger.Knows(k) {
		k.Name = ""
	}
	return k
}

// currentRowsOf is like rowsOf, for an operation that lowers the current rows. It first ends those that an edit has
// cut. A key without a bucket hasn't heard of the edit, and a reset of the day would otherwise erase its month.
func (bk *Accounts) currentRowsOf(op *bucket.Op, b *bucket.Bucket, overflow bool) ledger.Key {
	k := bk.rowsOf(op, overflow)
	if b.Set.DescribesRows() && k.Name != "" {
		for i := range b.Set.Meters {
			bk.ledger.Follow(k, &b.Set.Meters[i], b.At.Wall)
		}
	}
	return k
}

// chargedFor returns what a denied take was charged for the limit that a meter follows, or else its highest charge.
func (t *Take) chargedFor(mt *meter.Meter) int64 {
	switch {
	case t.Verdict.Outcome != bucket.Overdrawn:
		return 0
	case mt.LimitIndex < 0:
		return slices.Max(t.Charged[:])
	}
	return t.Charged[mt.LimitIndex]
}

// charged reports whether any limit was charged, and then the part of the price that each wasn't; see [wire.Charge].
func (t *Take) charged(s *bucket.Set) (_ bool, unpaid wire.Costs) {
	switch outcome := t.Verdict.Outcome; {
	case outcome == bucket.Passed && t.Verdict.Unpaid == 0:
		return true, ""
	case outcome == bucket.Passed, outcome == bucket.Overdrawn && t.Charged != bucket.PerLimit{}:
		return true, t.unpaid(s)
	}
	return false, ""
}

func (t *Take) unpaid(s *bucket.Set) wire.Costs {
	costs := map[string]int64{}
	for i, name := range s.Names {
		switch cost := t.Ask.Price.ForLimit(s, i); {
		case t.Verdict.Unpaid.Has(i):
			costs[name] = cost
		case t.Verdict.Outcome == bucket.Overdrawn && t.Charged[i] < cost:
			costs[name] = cost - max(0, t.Charged[i])
		}
	}
	return wire.NewCosts(costs)
}

// NoteChange does nothing, because usage never depends on a level.
func (ledgerKeeper) NoteChange(*bucket.Bucket, *bucket.Change) {}

// beginSync describes the windows of a sync's key, and reports whether there is anything to record.
func (bk *Accounts) beginSync(op *bucket.Op, b *bucket.Bucket, res *bucket.Result) bool {
	if b.Set.Meters == nil {
		return false
	}
	bk.followEdit(b)
	if op.WantsReceipt {
		res.Windows = bk.windowsOf(b.Set, b.At.Wall)
	}
	return op.Cost != 0
}

// RecordStranded records a sync that no limit can be charged for any more, because its policy was deleted, or has got a
// pool or a concurrency limit. It reports whether it did.
func (bk *Accounts) RecordStranded(op *bucket.Op) bool {
	s := op.Set
	isDeleted := s.Problem != nil && s.Problem.Code == api.UnknownPolicy
	isStranded := isDeleted || s.NeedsPermit || s.Pooled
	isLateReport := op.SpentAt != 0 && op.Cost != 0 && op.RequestID == ""
	if !isStranded || !isLateReport {
		return false
	}
	place := bk.store.Find(s, op.Key, op.BucketHash)
	if isDeleted {
		s = cmp.Or(bk.store.SetAt(place), s).Current()
	}
	if s.Meters == nil || s.Problem != nil {
		return false
	}
	k := bk.rowsOf(op, !place.Found && !bk.store.HasRoom(s, op.Key))
	now := bk.store.Now().Wall
	for i := range s.Meters {
		if bk.hasPostings() {
			bk.ledger.Post(k, &s.Meters[i], now, new(postingOfReport(op, min(op.SpentAt, now-1))))
		} else {
			bk.ledger.RecordLate(k, &s.Meters[i], min(op.SpentAt, now), op.Cost)
		}
	}
	bk.noteSalvaged(op, k, s.Meters)
	return true
}

// windowsOf tells a caller when the windows that contain a time of day end.
func (bk *Accounts) windowsOf(s *bucket.Set, wall int64) wire.Windows {
	w := wire.Windows{Now: bk.store.Now().Wall, End: calendar.MaxTime, Step: s.WindowStep, Restore: bk.store.LastRestore}
	for i := range s.Meters {
		w.End = min(w.End, s.Meters[i].WindowAt(wall).End)
	}
	w.End = max(w.End, w.Now)
	return w
}

// DescribeUsed adds what each limit has used to the answer to a peek. That is the current row of the meter that follows
// it. Without a meter, it is what the level has used. It changes nothing in the shard.
func (bk *Accounts) DescribeUsed(op *bucket.Op, b *bucket.Bucket, res *bucket.Result) {
	res.HasUsed = true
	bk.store.AttachPermits(b) // saving an edit clears them
	for i := range b.Set.Limits {
		res.Limits[i].Used = min(max(0, b.UsedOf(i)), algorithm.MaxBurst)
	}
	bk.Keeper().DescribeUsage(op, b, res)
}

func (lk ledgerKeeper) DescribeUsage(op *bucket.Op, b *bucket.Bucket, res *bucket.Result) {
	if b.Set.Meters == nil {
		return
	}
	k := lk.rowsOf(op, res.Overflow)
	for i := range b.Set.Meters {
		if mt := &b.Set.Meters[i]; mt.LimitIndex >= 0 && k.Name != "" {
			res.Limits[mt.LimitIndex].Used = lk.ledger.Used(k, mt.Name, b.At.Wall) + lk.openingBalance(b, mt)
		}
	}
}
