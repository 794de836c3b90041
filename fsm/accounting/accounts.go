// Package accounting does a shard's accounting. It connects a key's bucket to the records that a shard never evicts: the
// key's usage, credits, blocks and warnings. Package bucket decides what the levels are charged and package ledger
// stores the records, while this package defines how each operation affects them.
//
// Load and save a key's bucket with [Accounts.Load] and [Accounts.Save] rather than directly through package store, because
// they also handle the key's wallet, usage rows and warnings.
//
// These files explain the rules:
//
//	post.go          what counts as usage, and how it is paid; settle.go corrects that at the end of a reservation
//	refund.go        refunds; receipts.go limits how much a refund may return
//	allowance.go     the allowances of the windows that a level doesn't represent
//	parked.go        what refunds and commits do to the levels of limits that a key has lost
//	usage_edit.go    what an edit, a reset and an import do to usage
//	credits.go       a bucket's copy of its wallet; grants.go adds and voids credits
//	debt_edit.go     what an edit does to debts
//	erased.go        receipts and leases from a time that a restore has erased
//	blocks.go        block_for, and overrides that deny
//	pause.go         pauses
//	turns.go         the turns of waiting takes, and how they are freed
//	warnings.go      warn_at; rearm.go decides when a warning may be repeated
//	cashier.go       what format 4 does instead; keeper.go has the same for formats 1 to 3
//
// It follows the rules of package fsm: it is deterministic, and its constants and messages are part of the format.
package accounting

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// Accounts keeps the ledger of one shard.
type Accounts struct {
	Erased    ErasedSpans
	Inherited Secrets

	store        *store.Store
	ledger       *ledger.Ledger
	beforeLedger Keeper
	emit         Emitter

	sealedIn uint64 // the index of the last entry that has sealed a receipt
	seals    int64  // how many

	// The rest is memory that is reused, to save allocations.
	marks      []wire.Mark
	receipt    []byte
	bucket     bucket.Bucket // for the ends of holds
	settlement bucket.Settlement
}

// Emitter publishes a warning of a key with these limits. The event shares no memory with the entry.
type Emitter func(*bucket.Set, api.Event)

// New returns the accounts of a shard. beforeLedger stands in for the ledger while the store has one of the
// formats 1 to 3.
func New(st *store.Store, l *ledger.Ledger, beforeLedger Keeper, emit Emitter) *Accounts {
	return &Accounts{store: st, ledger: l, beforeLedger: beforeLedger, emit: emit}
}

// View is like [store.Store.View], but also attaches the key's credits. It changes nothing in the shard.
func (bk *Accounts) View(b *bucket.Bucket, e bucket.Edition, key string, hash uint64) {
	bk.store.View(b, e, key, hash)
	bk.attachToLoaded(b)
}

// Load is like View, but for an operation that may change the bucket.
func (bk *Accounts) Load(b *bucket.Bucket, e bucket.Edition, key string, hash uint64) {
	bk.store.Load(b, e, key, hash)
	bk.attachToLoaded(b)
	if b.Set.Warnings != nil {
		bk.rearm(b)
	}
}

// Save writes a changed bucket and its pool to where Load found them.
func (bk *Accounts) Save(b *bucket.Bucket) {
	bk.SaveWithoutPool(b)
	b.Edit = bucket.Unedited
	if b.Set.Pooled {
		bk.store.PutPool(b)
	}
}

// SaveWithoutPool stores the key's own levels and its wallet, and emits any warnings that are due.
func (bk *Accounts) SaveWithoutPool(b *bucket.Bucket) {
	isRepaidOrEdited := b.Credits.Repaid || b.Edit != bucket.Unedited
	bk.followEdit(b)
	if c := &b.Credits; c.Debt > 0 || c.Repaid {
		bk.ledger.CloseWallet(bk.openWallet(b))
	}
	if b.DebtFell {
		bk.followDebts(b, false)
	}
	if isRepaidOrEdited {
		bk.noteAllowances(b)
	} else if b.Set.HasOwnWindows {
		bk.noteOwnWindows(b)
	}
	bk.store.Put(b)
	if b.Set.Warnings != nil {
		bk.noteRefundedCredits(b)
		bk.warnIfReached(b, 0)
	}
}

// SaveIfEdited stores a bucket that has switched to new limits but is otherwise unchanged. Without this, an empty
// bucket would keep refilling at its old rate, while denials report a wait based on the new rate.
func (bk *Accounts) SaveIfEdited(b *bucket.Bucket) {
	isOff := b.Set.Off && !(b.Set.Acts && b.Set.Billed != 0) // an exempt key may still have debts and reservations
	if b.Edit == bucket.Unedited || isOff || !formats.EditsOnDenial.In(bk.store.Format) {
		return
	}
	bk.store.Relocate(b) // the other buckets of its request may have moved it
	if b.Place.Found || b.Revived {
		bk.SaveWithoutPool(b)
	}
	if b.Set.Pooled {
		bk.store.PutPool(b)
	}
}

func accountOf(s *bucket.Set) ledger.Account {
	return ledger.Account{Policy: s.Policy, Pooled: s.Pooled}
}

// KeyOf returns the name of a key's records in the ledger.
func KeyOf(s *bucket.Set, key string) ledger.Key {
	return ledger.Key{Account: accountOf(s), Name: key, Hash: s.BucketHashOf(key)}
}

// keyOfBucket is like KeyOf, but needs no hashing.
func keyOfBucket(b *bucket.Bucket) ledger.Key {
	return ledger.Key{Account: accountOf(b.Set), Name: b.Key, Hash: b.Place.Hash}
}

// isKeysOwn reports whether b belongs to one key, rather than to a pool or to the keys that found no room.
func isKeysOwn(b *bucket.Bucket) bool { return !store.IsOverflowKey(b.Key) && b.Key != bucket.PoolKey }

// SlotOf returns the slot of a key in an account.
func SlotOf(a ledger.Account, key string) uint16 {
	if a.Pooled {
		key = bucket.KeyInSlotOfPool(a.Policy)
	}
	if slot, isShared := ledger.SlotOfRefunds(key); isShared {
		return slot
	}
	return api.Slot(key)
}
