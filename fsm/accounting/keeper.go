package accounting

import (
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// Keeper is the part of [Accounts] that formats 1 to 3 do in another way, because they have no ledger. Package legacy
// implements it for them. Their sets have no meters and no credits, so the rest of this package does nothing there.
//
// A method that stores something invalidates the places of other buckets.
type Keeper interface {
	// Block returns a key's last block that is still remembered. It changes nothing.
	Block(s *bucket.Set, key string) ledger.Block
	// SetBlock replaces a key's block, and reports whether there was room for it.
	SetBlock(s *bucket.Set, key string, block ledger.Block) bool
	// Unblock deletes a key's block, even if its policy has no block_for right now.
	Unblock(s *bucket.Set, key string)

	// ClaimWarning records that a key has reached a percentage of its total. It returns false if the key has had that warning.
	ClaimWarning(b *bucket.Bucket, w *bucket.Warning, percent uint8, key string, total int64) bool

	// FollowEdit applies an edit to the current usage of b's key. b's record still has the old limits.
	FollowEdit(b *bucket.Bucket)
	// NoteChange learns what an operation has done to the levels of b, after b was saved. It may be skipped if no
	// set that is involved has tallies.
	NoteChange(b *bucket.Bucket, c *bucket.Change)
	// RecordEnd records the final price of a reservation or a lease that has been removed, after its bucket was saved. It
	// reports whether that whole price is billed, whatever the limits were charged.
	RecordEnd(h *bucket.Hold, final bucket.Price) (billed bool)
	// ResetUsage sets the current usage of b's key to 0. holds are those of the bucket, sorted by id.
	ResetUsage(op *bucket.Op, b *bucket.Bucket, holds []*bucket.Hold)
	// HasRoomToImport reports whether the key's own bucket b, and the usage that op sets, can be stored.
	HasRoomToImport(op *bucket.Op, b *bucket.Bucket) bool
	// ImportUsage sets the current usage of the limits and meters that op names, after b was saved.
	ImportUsage(op *bucket.Op, b *bucket.Bucket)
	// DescribeUsage replaces what res says was used, for the limits whose usage is kept. It changes nothing in the shard.
	DescribeUsage(op *bucket.Op, b *bucket.Bucket, res *bucket.Result)
}

// Keeper returns the keeper for the shard's format.
func (bk *Accounts) Keeper() Keeper {
	if formats.Ledger.In(bk.store.Format) {
		return ledgerKeeper{bk}
	}
	return bk.beforeLedger
}

// ledgerKeeper is today's [Keeper]. Its methods are in the files of their subjects.
type ledgerKeeper struct{ *Accounts }
