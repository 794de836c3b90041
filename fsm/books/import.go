package books

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/meter"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/formats"
)

// importedMeter returns the meter of s whose row an import corrects under a name, or nil.
func importedMeter(s *bucket.Set, name string) *meter.Meter {
	for i := range s.Meters {
		if mt := &s.Meters[i]; mt.HasStretches && (mt.Name == name || mt.Follows == name) {
			return mt
		}
	}
	return nil
}

// CheckImport returns a problem if grants have paid more than an import says was used. It changes nothing.
func (bk *Books) CheckImport(b *bucket.Bucket, name string, used int64) *api.Problem {
	if mt := importedMeter(b.Set, name); mt != nil {
		return api.CheckImportedCount(used, bk.ledger.FromCredits(keyOfBucket(b), mt, b.At.Wall))
	}
	return nil
}

// CorrectRow applies one count of an import to its row, from format 6 on. It returns how many tokens the level of that limit has used,
// unless the row has that count already. b must be saved.
func (bk *Books) CorrectRow(op *bucket.Op, b *bucket.Bucket, name string, used int64) (ofLevel int64, isChanged bool) {
	mt := importedMeter(b.Set, name)
	if mt == nil {
		return used, true
	}
	bk.followEdit(b)
	bk.syncWallet(b)
	k := bk.rowsOf(op, false)
	if used > 0 && used == bk.ledger.Used(k, mt.Name, b.At.Wall) { // 0 must still replace what another shard has counted
		return 0, false
	}
	allowance := int64(api.MaxCost)
	if b.Set.IsBilled(mt.LimitIndex) {
		allowance = b.Set.Limits[mt.LimitIndex].Burst
	}
	return bk.ledger.Correct(k, mt, b.At.Wall, used, allowance), true
}

// AttachAfterImport lets b see the debt that [Books.CorrectRow] has left, and pay it from the level that the import has set.
func (bk *Books) AttachAfterImport(b *bucket.Bucket) {
	if formats.Stretches.In(bk.store.Format) {
		bk.AttachCredits(b)
	}
}

func (lk ledgerKeeper) HasRoomToImport(op *bucket.Op, b *bucket.Bucket) bool {
	isKnown := b.Set.Meters != nil && lk.ledger.Knows(lk.rowsOf(op, false))
	return isKnown || !lk.store.NeedsOverflowBucket(b)
}

func (lk ledgerKeeper) ImportUsage(op *bucket.Op, b *bucket.Bucket) {
	named := bucket.Price{Cost: -1, Named: op.Costs}
	for i := range b.Set.Meters {
		mt := &b.Set.Meters[i]
		switch tokens := named.ForMeter(mt); {
		case tokens < 0, mt.HasStretches: // see CorrectRow
		case mt.HasParts:
			lk.ledger.ForgetBorrowed(keyOfBucket(b), mt, b.At.Wall)
			lk.ledger.ImportParts(lk.rowsOf(op, false), mt, b.At.Wall, tokens, beyondLimit(b.Set, mt, tokens))
		default:
			lk.ledger.Import(lk.rowsOf(op, false), mt, b.At.Wall, tokens)
		}
	}
	if lk.hasPostings() {
		lk.carryLeases(store.SortedByID(lk.store.Holds.Of(b.Set.NameOf(b.Key))))
	}
}

// beyondLimit returns how many imported tokens are overage.
func beyondLimit(s *bucket.Set, mt *meter.Meter, tokens int64) int64 {
	if !s.IsBilled(mt.LimitIndex) {
		return 0
	}
	return max(0, tokens-s.Limits[mt.LimitIndex].Burst)
}
