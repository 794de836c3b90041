// Package ledger stores the records that a shard must not lose for a key: its usage, credits, block, pause and turns,
// and the warnings already raised for it. Limits only decide whether a take may pass, and their state may be discarded,
// so the ledger is independent of their levels.
//
// It follows the rules of package fsm: it is deterministic, and its constants are part of the format. It guarantees:
//
//  1. A record is never merged with another key's record, evicted or moved to overflow. It is kept until it expires or
//     its policy is purged.
//  2. A key's rows for one meter don't overlap, unless they come from format 3, so each token belongs to exactly one
//     window.
//  3. [Ledger.Bytes] is close to the real size of the records, and the same on all replicas. The caller decides
//     whether a new key has room.
//
// Start with [Ledger.Post] and [Ledger.Return], which count tokens and account for their payment. parts.go describes
// the contents of a row. The rules are in usage.go for rows, wallet.go for credits, refunds.go for receipts, block.go
// for blocks, queue.go for turns and warning.go for warnings.
//
// A [Ledger] is not safe for concurrent use, except that several goroutines may read it while none is writing.
package ledger

import (
	"iter"
	"maps"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/meter"
)

// Ledger holds the records of one shard. The zero value is empty.
type Ledger struct {
	// A key can have a thousand finished rows, all under the same hash. They have their own table, so that takes don't
	// search through them.
	latest, archive shelf

	wallets objectStore[Wallet, *Wallet]
	refunds objectStore[refundLog, *refundLog]
	queues  objectStore[Queue, *Queue] // it goes by cluster time
	labels  labels
	bytes   int
	shared  table.KeyCounts   // rows for the keys that found no room, by Account.owner
	bytesBy map[string]Memory // by Account.owner
}

// Memory is what the records of a policy count for, in bytes.
type Memory struct {
	Bytes   int
	Usage   int // the part of Bytes for rows and wallets
	Refunds int // the part for logs of refunds
}

// shelf is a table with the position of its sweep.
type shelf struct {
	table.Table
	cursor uint64
}

// Account names the records of a policy. Adding or removing a pool moves the policy's keys to other shards, so it opens
// another account.
type Account struct {
	Policy string
	Pooled bool
}

// Key names a key's records. The ledger keeps none of its strings.
type Key struct {
	Account
	Name string // "" stands for the keys that found no room
	Hash uint64 // see table.Hash
}

// Key returns the key with this name.
func (a Account) Key(name string) Key {
	return Key{a, name, table.Hash(table.HashOfPolicy(a.Policy), api.Hash(name))}
}

// Len returns the number of records, wallets, logs of refunds and queues.
func (l *Ledger) Len() int {
	return l.latest.Len() + l.archive.Len() + len(l.wallets.places) + len(l.refunds.places) + len(l.queues.places)
}

// Bytes returns the memory that the records count for.
func (l *Ledger) Bytes() int { return l.bytes }

// TableBytes returns the size of the records, like [table.Table.Bytes].
func (l *Ledger) TableBytes() int { return l.latest.Bytes() + l.archive.Bytes() }

// BytesOf returns a policy's part of [Ledger.Bytes]. All ad hoc limits count as one policy.
func (l *Ledger) BytesOf(a Account) int { return l.bytesBy[a.owner()].Bytes }

// BytesByPolicy iterates over the policies that have records, in any order.
func (l *Ledger) BytesByPolicy() iter.Seq2[string, Memory] {
	return maps.All(l.bytesBy) // order-free: only for statistics
}

// Prefetch brings the latest records of some keys into the CPU's cache; see [table.Table.Prefetch].
func (l *Ledger) Prefetch(hashes []uint64) { l.latest.Prefetch(hashes) }

// Sweep checks about budget of the latest records, and as many archived ones. It deletes those whose time is up,
// except the rows that isReserved asks for.
func (l *Ledger) Sweep(now algorithm.Moment, budget int, isReserved func(a Account, key string, w *meter.Window) bool) {
	if l.Len() > 0 {
		l.deleteIf(budget, func(lab *label, r table.Record) bool {
			return lab.isOver(r, now) && (lab.kind != kindRow || !isReserved(lab.Account, r.Key(), &lab.Window))
		})
		l.wallets.sweep(l, now.Wall, budget)
		l.refunds.sweep(l, now.Wall, budget)
		l.queues.sweep(l, int64(now.Timestamp), budget)
	}
}

// Purge deletes all records of a policy.
func (l *Ledger) Purge(policy string) {
	if l.bytesBy[policy].Bytes > 0 {
		l.deleteIf(l.Len()+1, func(lab *label, _ table.Record) bool { return lab.Policy == policy })
		l.wallets.purge(l, policy)
		l.refunds.purge(l, policy)
		l.queues.purge(l, policy)
	}
}

func (l *Ledger) deleteIf(budget int, drop func(*label, table.Record) bool) {
	for _, s := range [...]*shelf{&l.latest, &l.archive} {
		s.cursor = s.Sweep(s.cursor, budget, func(r table.Record) bool {
			lab := l.labels.get(r.SetID())
			if lab != nil && !drop(lab, r) {
				return false
			}
			l.release(r)
			return true
		})
	}
}
