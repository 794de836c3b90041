package bucket

import "github.com/rlstore/rlstore/internal/wire"

// Op is a decoded operation, with everything that its batch says about it.
type Op struct {
	wire.Op        // aliases the entry
	Caller  uint64 // see wire.Batch
	Offset  uint32 // its number in the entry

	SharesReceipt bool // another budget of its request has receipts

	// These locate its bucket. An operation on a hold has none of them, because the hold knows its bucket.
	Edition
	Slot       uint16
	KeyHash    uint64 // api.Hash of the key
	BucketHash uint64
}

// Locate finds the slot and the bucket of op's key under some limits.
func (op *Op) Locate(e Edition) {
	op.Edition, op.SharesReceipt = e, false
	op.KeyHash, op.Slot = e.Set.KeyHashAndSlot(op.Key)
	op.BucketHash = e.Set.BucketHash(op.KeyHash)
}

// Price returns what op's sender has stated.
func (op *Op) Price() Price { return Price{op.Cost, op.Costs} }

// IsBudget reports whether op belongs to a request with several budgets.
func (op *Op) IsBudget() bool { return op.Budget.Count != 0 }

// AsksForTurn reports whether op is a take that may wait, under limits that give it a turn.
func (op *Op) AsksForTurn() bool { return op.MaxWaitMS != 0 && op.Set.HasTurns }
