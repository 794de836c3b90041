package oracle

import (
	"bytes"
	"cmp"
	"fmt"

	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/codec"
)

// This file converts log entries to the oracle's types. Their layout is in fsm/header and fsm/entry.go. It checks
// little, because a state machine has accepted each entry before the oracle sees it.

// The kinds of entries.
const (
	entryOps    = 1
	entryOwn    = 2
	entryTick   = 3
	entryClock  = 4
	entryMemory = 5
	entryPurge  = 8
	entryGap    = 9
	entryFork   = 10

	// These concern the delivery of warnings, which no reply shows.
	entryWebhook = 11
	entryAcks    = 12

	entrySyncedOps = 13 // applied like entryOps
	entrySecret    = 14 // for receipts, which the model believes

	entryCatalog = 64 // all changes of the catalog
)

const slotCount = 4096

// logEntry is a decoded entry. Its kind decides which of the last fields are set.
type logEntry struct {
	format    byte
	kind      byte
	timestamp uint64
	batches   []logBatch
	own       []slotRange // for a fork, those of the child
	version   uint64      // of the slot map
	offset    int64       // of the leader's wall clock
	memory    int64       // the limit for buckets
	body      []byte
	policy    string // to purge
	revision  uint64 // at which it was deleted
}

// logBatch is what one caller sent to one shard.
type logBatch struct {
	atomic, recall bool
	// session is set if seq is above 0.
	session    [16]byte
	seq, acked uint64
	ops        []Op
}

// Op is an operation in a log.
type Op struct {
	skipped        bool
	Kind           wire.Kind
	Set            *LimitSet // has no limits if the operation acts on a hold
	Key            string
	Cost           int64
	RequestID      string
	Hold           [16]byte // id of the hold that it creates or acts on, if any
	TTL            int64    // lifetime of the hold, in milliseconds
	Need           int64    // of a lease
	CancelOnExpiry bool     // of a reservation
	Overdraw       bool
	KeepUsage      bool
	Priority       bool
	Budget         wire.Budget
	Grant          *wire.Grant
	Receipt        wire.Receipt // of a refund, or of the lease that a sync reports

	costs        string // per limit; see [Price]
	maxWait      int64  // milliseconds that a take may wait
	mayBePermit  bool   // the reservation may count against a concurrency limit
	WantsReceipt bool
	spentAt      int64
	wantsUsed    bool
	number       opNumber
	caller       uint64 // request ids are scoped by caller
	overflowed   bool   // the machine found no room for a new bucket; see [Shard.Overflowed]
	gotBlock     bool   // its result lists a block, so the machine had room for that
}

// renews reports whether the operation gives an existing hold a new TTL.
func (op *Op) renews() bool { return op.Kind == wire.RenewPermit || op.Kind == wire.RenewReservation }

func (op *Op) actsOnPermit() bool {
	return op.Kind == wire.RenewPermit || op.Kind == wire.ReleasePermit
}

type slotRange struct {
	from, to uint16
	shard    uint32
}

// decode reads an entry. sets caches the limits of earlier entries, by their encoding. format is the
// highest of those entries.
func decode(data []byte, sets map[string]*LimitSet, format byte) (*logEntry, error) {
	r := codec.NewReader(bytes.Clone(data)) // the result shares its memory
	e := &logEntry{format: r.Byte(), kind: r.Byte()}
	if e.kind == entrySyncedOps {
		e.kind = entryOps
	}
	r.Bytes(6) // reserved bytes and the checksum
	e.timestamp = r.Fixed(8)
	switch e.kind {
	case entryOps:
		e.batches = readBatches(r, sets, max(format, e.format))
	case entryOwn:
		e.version = r.Uvarint()
		for range r.Number(0, slotCount) {
			from, to, shard := uint16(r.Fixed(2)), uint16(r.Fixed(2)), uint32(r.Fixed(4))
			e.own = append(e.own, slotRange{from, to, shard})
		}
	case entryFork:
		e.version = r.Uvarint()
		child, from, to := uint32(r.Uvarint()), uint16(r.Uvarint()), uint16(r.Uvarint())
		e.own, e.memory = []slotRange{{from, to, child}}, int64(r.Uvarint())
		r.Bytes(uint64(r.Len())) // the founders
	case entryTick:
	case entryClock, entryGap:
		e.offset = int64(r.Fixed(8))
	case entryMemory:
		e.memory = int64(r.Uvarint())
	case entryPurge:
		e.policy, e.revision = r.Text(), r.Uvarint()
	case entryCatalog, entryWebhook, entryAcks, entrySecret:
		e.body = r.Bytes(uint64(r.Len()))
	default:
		return nil, fmt.Errorf("its kind is %d", e.kind)
	}
	return e, r.End()
}

func readBatches(r *codec.Reader, cache map[string]*LimitSet, format byte) (batches []logBatch) {
	table := make([]*LimitSet, r.Number(0, uint64(r.Len())))
	for i := range table {
		encoded := r.Text()
		if cache[encoded] == nil {
			info, _, err := wire.CutLimitSet([]byte(encoded))
			if err != nil {
				r.Fail(err)
				return nil
			}
			s := newSet(&info, 1)
			s.later = map[byte]*LimitSet{}
			for _, since := range []byte{3, 4, 5, 6, fullMonthsFormat} {
				s.later[since] = newSet(&info, since)
				s.later[since].later = s.later
			}
			cache[encoded] = s
		}
		table[i] = cache[encoded].inFormat(format)
	}
	for r.Len() > 0 {
		var b wire.Batch
		b.ReadHeader(r)
		sets := make([]*LimitSet, r.Number(0, uint64(r.Len())))
		for i := range sets {
			sets[i] = table[r.Uvarint()]
		}
		b.N, b.Ops = int(r.Uvarint()), r.Bytes(r.Uvarint())
		if r.Err() != nil {
			return nil
		}
		in := logBatch{atomic: b.Atomic, recall: b.Recall, session: b.Session.ID, seq: b.Session.Seq, acked: b.Session.Acked}
		for i, op := range b.All() {
			in.ops = append(in.ops, newOp(&op, sets, b.CallerID))
			in.ops[i].number = opNumber{in.session, in.seq, i}
		}
		batches = append(batches, in)
	}
	return batches
}

// noLimits is the set of operations on a hold.
var noLimits = &LimitSet{}

func newOp(in *wire.Op, sets []*LimitSet, caller uint64) Op {
	op := Op{
		Kind: in.Kind, Set: noLimits, Key: in.Key, Cost: in.Cost, RequestID: in.RequestID,
		costs: string(in.Costs), maxWait: in.MaxWaitMS, Overdraw: in.Overdraw, wantsUsed: in.WantsUsed, caller: caller,
		KeepUsage: in.KeepUsage, Receipt: in.Receipt, WantsReceipt: in.WantsReceipt, spentAt: in.SpentAt,
		skipped: in.Skipped, Priority: in.Priority, Budget: in.Budget, Grant: in.Grant,
	}
	if !in.Kind.ActsOnHold() {
		op.Set = sets[in.PolicyIndex]
	}
	if h := in.Hold; h != nil {
		op.Hold, op.TTL, op.Need, op.CancelOnExpiry = h.ID, h.TTLMS, h.Need, h.CancelOnExpiry
		op.mayBePermit = in.Kind == wire.Reserve && !h.NoPermit
	}
	return op
}

// inFormat returns s with the rules of a format. Formats 7 to 12 have those of format 6.
func (s *LimitSet) inFormat(format byte) *LimitSet {
	if format >= fullMonthsFormat {
		return cmp.Or(s.later[fullMonthsFormat], s)
	}
	return cmp.Or(s.later[min(format, 6)], s)
}

func newSet(info *wire.LimitSet, format byte) *LimitSet {
	s := &LimitSet{
		Policy: info.Policy, Revision: info.Revision, Pool: info.PoolLimits, maxKeys: info.MaxKeys,
		shadow: info.Enforcement == wire.EnforceShadow, Off: info.Enforcement == wire.EnforceOff,
		Mode: info.Mode, LeaseTTL: info.LeaseTTLMS, Action: info.Action, blockForMS: info.BlockForMS,
		keepsLimits: info.KeepsLimits, isNamed: info.IsNamed,
	}
	s.hasTurns = format >= 6 && s.Mode == wire.ModeStrict && !s.Off
	for i, in := range info.Limits {
		l := Limit{
			Name: in.Name, Algorithm: in.Algorithm, Rate: in.Rate, Per: in.PerNS, Burst: in.Burst,
			unit: in.Unit, warnAt: in.WarnAt, old: format < 3, ledger: format >= 4, Shadow: in.Shadow,
			Credits: in.Credits, Overage: in.Overage, headroom: in.Headroom, long: format >= 6,
		}
		if l.Algorithm == wire.FixedWindow {
			l.zone, l.keep = info.Zone, in.Keep
			if l.Per == 0 {
				l.startsOn = int(in.StartsOn)
				l.setMonthRules(format)
				l.ofPlan = info.HasPlansDay && i < len(info.Limits)-info.PoolLimits
			}
		}
		s.warns = s.warns || l.warnAt > 0 && l.Algorithm != wire.Concurrency
		s.Limits = append(s.Limits, l)
	}
	if s.complete(); info.Meters != nil || format < 4 {
		s.Meters = nil
	}
	for _, m := range info.Meters {
		s.Meters = append(s.Meters, newMeter(m.Name, m.Follows, m.PerNS, int(m.StartsOn), m.Keep, m.Limit, info.Zone))
	}
	return s
}
