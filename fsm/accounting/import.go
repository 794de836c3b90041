package accounting

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/meter"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire/formats"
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

// CheckImport returns a problem if an import would cost a key credits. It changes nothing.
func (bk *Accounts) CheckImport(b *bucket.Bucket, name string, used int64) *api.Problem {
	mt := importedMeter(b.Set, name)
	if mt == nil {
		return nil
	}
	k, now := keyOfBucket(b), b.At.Wall
	credits := bk.ledger.FromCredits(k, mt, now)
	changesPaidRow := credits > 0 && used != bk.ledger.Used(k, mt.Name, now)
	if changesPaidRow && bk.IsReserved(k.Account, k.Name, mt.WindowAt(now)) { // its commit could no longer return them
		return api.NewProblem(api.Conflict, "the key has an open reservation, whose estimate credits may have paid; "+
			"import it once that has ended, or correct it with a refund or an overdraw")
	}
	return api.CheckImportedCount(used, credits)
}

// CorrectRow applies one count of an import to its row, from format 6 on, and if possible the same difference to its level. Otherwise,
// the caller must set that level to ofLevel, which is -1 if it need not. b must be saved.
func (bk *Accounts) CorrectRow(op *bucket.Op, b *bucket.Bucket, name string, used int64) (ofLevel int64, isChanged bool) {
	mt := importedMeter(b.Set, name)
	if mt == nil {
		return used, true
	}
	bk.followEdit(b)
	bk.syncWallet(b)
	k, i, now := bk.rowsOf(op, false), mt.LimitIndex, b.At.Wall
	switch {
	case used > 0 && used == bk.ledger.Used(k, mt.Name, now): // 0 must still replace what another shard has counted
		return -1, false
	case followsRow(b, mt):
		if more := bk.ledger.Correct(k, mt, now, used, max(0, b.Levels[i].Tokens)); more > 0 {
			b.ChargeAllowance(i, more)
		} else {
			b.Refund(i, -more)
		}
		return -1, true
	}
	room := int64(api.MaxCost)
	if bk.ledger.DetachLevel(k, mt, now); b.Set.IsBilled(i) {
		room = max(0, b.Set.Limits[i].Burst-bk.ledger.Covered(k, mt, now))
	}
	bk.ledger.Correct(k, mt, now, used, room)
	return bk.ledger.Covered(k, mt, now), true
}

// followsRow reports whether the level of a meter has only the tokens of its current row, and debts.
func followsRow(b *bucket.Bucket, mt *meter.Meter) bool {
	_, leased := b.Leases()
	i := mt.LimitIndex
	if !hasAllowances(b, mt) || mt.Allowances != nil {
		return false
	}
	hasOtherWindows := b.HasMovedOn(i) || b.Levels[i].HasMoves()
	return leased == 0 && !hasOtherWindows
}

// AttachAfterImport lets b see the debt that [Accounts.CorrectRow] has left, and pay it from the level that the import has set.
func (bk *Accounts) AttachAfterImport(b *bucket.Bucket) {
	if formats.Stretches.In(bk.store.Format) {
		bk.AttachCredits(b)
		bk.noteAllowances(b)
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
