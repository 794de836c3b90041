package bucket

import (
	"maps"

	"github.com/rlstore/rlstore/fsm/holds"
	"github.com/rlstore/rlstore/fsm/meter"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// Hold is a charge that lasts until it is settled or expires. There are three kinds. A reservation has charged
// tokens that may be given back. A permit counts once against every concurrency limit of its
// bucket, and so does a reservation. For leases, see lease.go.
//
//   - A hold is settled once, by an operation or when it expires. An expired reservation counts
//     as committed or as cancelled, as its creator chose. An expired permit counts as released.
//   - Permits are counted when a bucket is read, not stored in it. So none is lost if the
//     policy is edited.
//   - Expired permits never count. Expired reservations are settled by later entries, the
//     oldest first and a few at a time. An operation on an expired hold settles it first.
//     Settling late never refunds more than settling on time would.
//   - A settled hold is remembered for 5 minutes, for retries of the operation that
//     settled it.
//   - A reset of the bucket removes its holds, except as reset.go in package decide says. They are not remembered.
//   - If the policy is off, or would deny the hold but is in shadow mode, the hold is uncharged: it costs
//     nothing and does not count as a permit.
//   - A bucket with holds is not deleted, so that it keeps its newest limits.
//
// Captures share holds with the machine, so a hold is replaced rather than changed.
type Hold struct {
	holds.Entry             // its Cost is charged to each limit, except concurrency limits
	Edition                 // the limits that it was charged to
	KeyHash     uint64      // api.Hash of the key that the caller asked for, which may have no bucket
	CallersKey  string      // that key, for the receipt of a reservation on an overflow bucket; from format 5 on
	Costs       wire.Costs  // per-limit costs, which override Cost
	CreatedAt   uint64      // timestamp
	Wall        int64       // the same as a time of day; a snapshot has it only if CountsByWindow
	Caller      uint64      // who made it
	Usage       *HoldUsage  // nil unless the ledger has recorded it
	Paid        Payment     // only for a reservation
	Budget      wire.Budget // if its request has several

	Unpaid         LimitMask // limits of its set that it can give nothing back to
	Kind           wire.Kind // of the operation that made it: Reserve, Acquire, or Lease
	CancelOnExpiry bool      // a reservation that is cancelled when it expires
	Uncharged      bool      // it counts against no limit, for example because the policy was not enforced
	WasReset       bool      // it was charged, until a reset that kept the usage
	Lapsed         bool      // it is a lease that has ended, and only waits for its report
}

// HoldUsage says where a hold was recorded as usage. It never changes.
type HoldUsage struct {
	Key         string       // "" for the rows that many keys share
	At          int64        // time of day
	Marks       []meter.Mark // one for each meter of the hold's set
	Unconfirmed bool
	Priority    bool // from format 5 on
}

// Price returns what h was charged.
func (h *Hold) Price() Price { return Price{h.Cost, h.Costs} }

// FinalPrice returns what each limit costs if a reservation is committed with a price; see [Price.Instead].
func (h *Hold) FinalPrice(final Price) Price {
	if final.Named == "" {
		return final
	}
	costs := maps.Collect(h.Costs.All())
	maps.Insert(costs, final.Named.All()) // order-free: NewCosts sorts them
	return Price{h.Cost, wire.NewCosts(costs)}
}

// BucketHash returns the hash of h's bucket.
func (h *Hold) BucketHash() uint64 { return h.Set.BucketHashOf(h.Key) }

// IsUnconfirmed reports whether h is a lease whose tokens count as usage only once its holder reports them.
func (h *Hold) IsUnconfirmed() bool { return h.Usage != nil && h.Usage.Unconfirmed }

// CountsByWindow reports whether h's estimate concerns only the warnings of its own fixed windows.
func (h *Hold) CountsByWindow() bool { return h.Set.Warnings != nil && formats.Ledger.In(h.Set.Format) }

// CountsAs returns how h counts against its bucket.
func (h *Hold) CountsAs() holds.Role {
	switch {
	case h.Uncharged:
	case h.Kind == wire.Acquire, h.Kind == wire.Reserve && h.Set.NeedsPermit:
		return holds.Permit
	case h.Kind == wire.Lease:
		return holds.Lease
	}
	return holds.Passive
}
